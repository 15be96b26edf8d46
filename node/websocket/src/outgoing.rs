//! The messages that a connection sends. `protocol` decides when; their times and signatures are computed then.

use tokio_tungstenite::tungstenite::Message;
use twinfeed_model::{encoding::Encoding, rule_keys::OUTGOING_ENCODING, spec::FeedSpec, template::Template};
use twinfeed_net::{Error, SecretReader};

use super::{escaping::Place, protocol::DueMessage, values::Values};

/// The templates, with their secrets resolved. No `Debug`.
pub(super) struct OutgoingMessages {
    subscription: Vec<Template>,
    ping: Template,
    reply: Template,
    encoding: Encoding,
}

impl OutgoingMessages {
    pub(super) async fn resolve(
        spec: &FeedSpec,
        values: &mut Values,
        secrets: SecretReader<'_>,
    ) -> Result<Self, Error> {
        let mut subscription = Vec::new();
        for message in &spec.subscription_messages {
            subscription.push(values.template(message, secrets).await?);
        }
        let literal: Vec<String> = subscription.iter().map(|message| message.literal().expose().to_owned()).collect();
        values.sent.note_messages(&literal);
        let ping = values.template(&spec.keep_alive.ping.clone().unwrap_or_default(), secrets).await?;
        let reply = spec.keep_alive.reply.as_ref().map(|(_, reply)| Template::of_reply(reply));
        let mut reply = reply.transpose().map_err(|error| Error::Unusable(error.to_string()))?.unwrap_or_default();
        values.resolve_secrets(&mut reply, secrets).await?;
        Ok(Self { subscription, ping, reply, encoding: spec.rules.outgoing })
    }

    pub(super) fn build(&self, due: &DueMessage, values: &mut Values, now_ns: u64) -> Result<Message, Error> {
        let mut moment = values.at(now_ns);
        let template = match due {
            DueMessage::Ping(payload) => return Ok(Message::Ping(payload.clone())),
            DueMessage::Answer(question) => {
                moment.answered = question;
                return moment.text(&self.reply, Place::Message).map(Message::text);
            }
            DueMessage::TextPing => &self.ping,
            DueMessage::Subscription(position) => &self.subscription[*position],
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
