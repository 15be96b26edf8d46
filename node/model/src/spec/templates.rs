//! Checks the references to computed values: their syntax, and that each value exists by the time that it is needed.

use std::collections::BTreeMap;

use twinfeed_config::References;

use super::{ConfigReader, variables::Computation};
use crate::{
    classes::stream_key,
    encoding::Encoding,
    feed_keys as feed,
    rule_keys::{CURSOR_FIELD, VARIABLE_PREFIX, variable_key},
    spec_keys::{SUBSCRIPTION_MESSAGE, SUBSCRIPTION_MESSAGES},
    symbol_keys::{SYMBOLS_SUBSCRIBE, SYMBOLS_UNSUBSCRIBE},
    template::{Reference, ServerMessages, Template},
};

/// The keys of a variable whose values are templates.
const OF_VARIABLES: [&str; 7] = ["key", "message", "claims", "header", "url", "headers", "body"];
/// The keys of the messages that are sent on an open connection.
const OF_MESSAGES: [&str; 6] = [
    SUBSCRIPTION_MESSAGE,
    SUBSCRIPTION_MESSAGES,
    SYMBOLS_SUBSCRIBE,
    SYMBOLS_UNSUBSCRIBE,
    feed::PING_MESSAGE,
    feed::REPLY_MESSAGE,
];

/// Returns whether the key's value is a template.
pub(super) fn is_template(key: &str) -> bool {
    stream_key(key).is_some_and(|key| matches!(key.references, References::Template | References::UpgradeTemplate))
        || variable_key(key).is_some_and(|(_, suffix)| OF_VARIABLES.contains(&suffix))
}

/// A variable, with its place among the others.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VariableSpec {
    pub name: String,
    pub variable: Computation,
    /// It uses the greeting, itself or through another variable.
    pub follows_greeting: bool,
}

impl ConfigReader<'_> {
    /// Returns the variables, each after those that it uses.
    pub(super) fn ordered_variables(&mut self) -> Vec<VariableSpec> {
        let mut waiting = self.variables();
        let mut ordered = Vec::new();
        while let Some((name, variable)) = take_independent(&mut waiting) {
            let follows_greeting = variable.templates().iter().any(|template| needs_greeting(template, &ordered));
            ordered.push(VariableSpec { name, variable, follows_greeting });
        }
        if let Some(name) = waiting.keys().next() {
            let names = waiting.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            let message = format!("These variables depend on themselves, or on one that does: {names}");
            self.error(&format!("{VARIABLE_PREFIX}{name}.type"), message, "remove one of the references");
        }
        self.check_templates(&ordered);
        ordered
    }

    fn check_templates(&mut self, variables: &[VariableSpec]) {
        let config = self.config;
        for (key, value) in config.iter().filter(|(key, _)| is_template(key)) {
            let problem = Template::parse(value).map_err(|error| error.to_string()).and_then(|template| {
                template.references().try_for_each(|reference| self.check_reference(key, reference, variables))?;
                let is_in_upgrade = stream_key(key).is_some_and(|key| key.references == References::UpgradeTemplate);
                if is_in_upgrade && needs_greeting(&template, variables) {
                    return Err("it needs the greeting, which arrives only after the upgrade".into());
                }
                if needs_server_message(&template, variables) && !may_use_server_messages(key, variables) {
                    return Err("${ack:…} and ${last:…} have a value only in the messages of a connection".into());
                }
                Ok(())
            });
            if let Err(why) = problem {
                self.error(key, format!("Invalid value for configuration {key}: {why}"), "see docs/logins.md");
            }
        }
    }

    fn check_reference(&self, key: &str, reference: &Reference, variables: &[VariableSpec]) -> Result<(), String> {
        let needs = |what: &str, other: &str| self.is_given(other).then_some(()).ok_or(format!("{what} needs {other}"));
        match reference.server_member() {
            Some((ServerMessages::Acknowledgements, _)) => return needs("${ack:…}", feed::ACK_MATCH),
            Some((ServerMessages::All, _)) => return Ok(()),
            None => {}
        }
        let (name, member) = match reference {
            Reference::Cursor => return needs("${cursor:value}", CURSOR_FIELD),
            Reference::Greeting(_) => return needs("${greeting:…}", feed::SUBSCRIBE_AFTER),
            Reference::Variable { name, member } => (name, member),
            Reference::Time { .. } | Reference::Counter | Reference::Field(_) => return Ok(()),
        };
        needs(&format!("${{var:{name}}}"), &format!("{VARIABLE_PREFIX}{name}.type"))?;
        let is_signed = variable_key(key).is_some_and(|(_, suffix)| matches!(suffix, "message" | "key"));
        match variables.iter().find(|known| known.name == *name).map(|known| &known.variable) {
            Some(Computation::Http(call)) if call.interval_ms.is_some() => {
                Err(format!("${{var:{name}}} is a keep-alive call, which has no value"))
            }
            None | Some(Computation::Http(_)) => Ok(()),
            Some(_) if member.is_some() => {
                Err(format!("${{var:{name}}} has no members, because it is not an HTTP call"))
            }
            Some(
                Computation::Digest { encoding: Encoding::Raw, .. }
                | Computation::Signature { encoding: Encoding::Raw, .. },
            ) if !is_signed => {
                Err(format!("${{var:{name}}} has raw bytes, which can only be signed; choose another encoding"))
            }
            Some(_) => Ok(()),
        }
    }
}

/// Removes a variable that uses none of the others.
fn take_independent(waiting: &mut BTreeMap<String, Computation>) -> Option<(String, Computation)> {
    let is_independent = |variable: &Computation| {
        variable.templates().into_iter().flat_map(Template::variables).all(|name| !waiting.contains_key(name))
    };
    let name = waiting.iter().find(|(_, variable)| is_independent(variable))?.0.clone();
    waiting.remove_entry(&name)
}

/// Returns whether the template uses `${ack:…}` or `${last:…}`, itself or through variables.
fn needs_server_message(template: &Template, variables: &[VariableSpec]) -> bool {
    let mut needing: Vec<&str> = Vec::new();
    let needs = |template: &Template, needing: &[&str]| {
        template.references().any(|reference| reference.server_member().is_some())
            || template.variables().any(|name| needing.contains(&name))
    };
    for named in variables {
        if named.variable.templates().into_iter().any(|template| needs(template, &needing)) {
            needing.push(&named.name);
        }
    }
    needs(template, &needing)
}

/// Returns whether the key is a message, or part of a variable that is computed for each message.
fn may_use_server_messages(key: &str, variables: &[VariableSpec]) -> bool {
    let is_call =
        |name: &str| variables.iter().any(|it| it.name == name && matches!(it.variable, Computation::Http(_)));
    OF_MESSAGES.contains(&key) || variable_key(key).is_some_and(|(name, _)| !is_call(name))
}

fn needs_greeting(template: &Template, variables: &[VariableSpec]) -> bool {
    template.references().any(|reference| matches!(reference, Reference::Greeting(_)))
        || template.variables().any(|name| variables.iter().any(|known| known.name == name && known.follows_greeting))
}
