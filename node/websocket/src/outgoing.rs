//! The messages that a connection sends. `protocol` decides when; their times and signatures are computed then.

use tokio_tungstenite::tungstenite::Message;
use twinfeed_model::{
    encoding::Encoding,
    rule_keys::OUTGOING_ENCODING,
    secret::Secret,
    spec::{FeedOptions, FeedSpec, SymbolTemplate},
    template::{Piece, Template},
};
use twinfeed_net::{Error, SecretReader};

use super::{escaping::Place, protocol::DueMessage, server_values::ServerValues, values::Values};

/// The templates, with their secrets resolved. No `Debug`.
pub(super) struct OutgoingMessages {
    subscription: Vec<Template>,
    symbols: Option<Box<SymbolMessages>>,
    ping: Template,
    reply: Template,
    encoding: Encoding,
}

/// The templates of the messages for single symbols, which still have their placeholders.
struct SymbolMessages {
    template: SymbolTemplate,
    subscribe: Template,
    unsubscribe: Template,
}

impl SymbolMessages {
    fn filled(&self, symbols: &[String], id: usize, unsubscribes: bool) -> Template {
        let symbols: Vec<&str> = symbols.iter().map(String::as_str).collect();
        let fill = |piece: &Piece| match piece {
            Piece::Text(text) => Piece::Text(Secret::new(self.template.fill(text.expose(), &symbols, id))),
            Piece::Value(_) => piece.clone(),
        };
        let message = if unsubscribes { &self.unsubscribe } else { &self.subscribe };
        Template(message.0.iter().map(fill).collect())
    }
}

impl OutgoingMessages {
    pub(super) async fn resolve(
        spec: &FeedSpec,
        options: &FeedOptions,
        values: &mut Values,
        secrets: SecretReader<'_>,
    ) -> Result<Self, Error> {
        let mut subscription = Vec::new();
        for message in &spec.subscription_messages {
            subscription.push(values.template(message, secrets).await?);
        }
        let mut literal: Vec<String> =
            subscription.iter().map(|message| message.literal().expose().to_owned()).collect();
        let mut symbols = None;
        if let Some(template) = options.symbols.template.clone() {
            let subscribe = values.template(&template.subscribe, secrets).await?;
            let unsubscribe = values.template(&template.unsubscribe.clone().unwrap_or_default(), secrets).await?;
            let messages = SymbolMessages { template, subscribe, unsubscribe };
            literal.push(messages.filled(&["1".to_owned()], 1, true).literal().expose().to_owned());
            symbols = Some(Box::new(messages));
        }
        values.sent.note_messages(&literal);
        let ping = values.template(&spec.keep_alive.ping.clone().unwrap_or_default(), secrets).await?;
        let reply = spec.keep_alive.reply.as_ref().map(|(_, reply)| Template::of_reply(reply));
        let mut reply = reply.transpose().map_err(|error| Error::Unusable(error.to_string()))?.unwrap_or_default();
        values.resolve_secrets(&mut reply, secrets).await?;
        Ok(Self { subscription, symbols, ping, reply, encoding: spec.rules.outgoing })
    }

    pub(super) fn templates(&self) -> impl Iterator<Item = &Template> {
        let unsubscribe = self.symbols.as_ref().map(|messages| &messages.unsubscribe);
        self.subscription.iter().chain(unsubscribe).chain([&self.ping, &self.reply])
    }

    pub(super) fn build(
        &self,
        due: &DueMessage,
        values: &mut Values,
        server_values: &ServerValues,
        now_ns: u64,
    ) -> Result<Message, Error> {
        let mut moment = values.at(now_ns);
        moment.server_values = Some(server_values);
        let template = match due {
            DueMessage::Ping(payload) => return Ok(Message::Ping(payload.clone())),
            DueMessage::Answer(question) => {
                moment.answered = question;
                return moment.text(&self.reply, Place::Message).map(Message::text);
            }
            DueMessage::TextPing => &self.ping,
            DueMessage::Subscription(position) => &self.subscription[*position],
            DueMessage::Symbols { symbols, id, unsubscribes } => {
                let messages = self.symbols.as_ref().expect("symbols are subscribed only if they have a template");
                &messages.filled(symbols, *id, *unsubscribes)
            }
        };
        let text = moment.text(template, Place::Message)?;
        if self.encoding == Encoding::Raw {
            return Ok(Message::text(text));
        }
        let bytes = self.encoding.decode(text.as_bytes());
        bytes
            .map(Message::binary)
            .ok_or_else(|| Error::Unusable(format!("a message does not have the encoding in {OUTGOING_ENCODING}")))
    }
}
