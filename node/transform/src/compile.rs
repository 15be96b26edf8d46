//! Compiles a configuration into the stages of a chain, collecting all its errors.

use std::{collections::BTreeMap, sync::Arc};

use twinfeed_config::KeyReader;

use crate::{
    chain::ChainStage,
    predicates::Predicate,
    section::{Findings, Section, print_list, split_list},
    transforms::{CLASSES, Class, PACKAGE, keeps_nulls},
};

const TRANSFORMS: &str = "transforms";
const PREDICATES: &str = "predicates";

pub(crate) struct Compiler<'a> {
    pub(crate) config: &'a BTreeMap<String, String>,
    pub(crate) is_sink: bool,
    pub(crate) findings: Findings,
}

impl Compiler<'_> {
    pub(crate) fn section(&mut self, prefix: String) -> Section<'_> {
        let mut section = Section::new(self.config, prefix, &mut self.findings);
        section.is_sink = self.is_sink;
        section.keeps_nulls = self.is_sink && keeps_nulls(&KeyReader::new(self.config, &[]));
        section
    }

    /// Returns the aliases listed in `transforms` or `predicates`, in order.
    fn aliases(&mut self, key: &'static str) -> Vec<Arc<str>> {
        let names = self.config.get(key).map(|text| split_list(text)).unwrap_or_default();
        let mut unique: Vec<Arc<str>> = Vec::new();
        for name in &names {
            if !unique.contains(name) {
                unique.push(Arc::clone(name));
            }
        }
        if unique.len() < names.len() {
            let list = print_list(&names);
            self.section(String::new()).invalid(key, &list, "Duplicate alias provided.");
        }
        for (name, _) in
            self.config.range(format!("{key}.")..).take_while(|(name, _)| name.starts_with(&format!("{key}.")))
        {
            let alias = name[key.len() + 1..].split('.').next().unwrap_or_default();
            if !unique.iter().any(|known| name[key.len() + 1..].starts_with(&format!("{known}."))) {
                self.findings.warn(name.as_str(), format!("has no effect, as {key} does not list {alias}"));
            }
        }
        unique
    }

    pub(crate) fn stages(&mut self) -> Vec<ChainStage> {
        let predicates = self.predicates();
        let mut stages = Vec::new();
        for alias in self.aliases(TRANSFORMS) {
            let mut section = self.section(format!("{TRANSFORMS}.{alias}."));
            let key = section.key("type");
            let predicate = read_predicate(&mut section, &predicates);
            let Some(name) = section.required("type") else { continue };
            let Some(class) = Class::find(&name) else {
                refuse_class(&mut section, &name);
                continue;
            };
            section.raw("plugin.version");
            let transform = class.read(&mut section);
            section.warn_of_unknown(class.name.trim_start_matches(PACKAGE));
            if let (Some(transform), Some(predicate)) = (transform, predicate) {
                stages.push(ChainStage { key, class, transform, predicate });
            }
        }
        stages
    }

    /// Compiles the predicates by alias. An invalid one maps to None.
    fn predicates(&mut self) -> BTreeMap<Arc<str>, Option<Predicate>> {
        let mut predicates = BTreeMap::new();
        for alias in self.aliases(PREDICATES) {
            let mut section = self.section(format!("{PREDICATES}.{alias}."));
            let predicate = section.required("type").and_then(|name| {
                let class = Predicate::find(&name);
                if class.is_none() {
                    section.invalid_type("type", &name, &format!("Class {name} could not be found."));
                }
                section.raw("plugin.version");
                let class = class?;
                let predicate = Predicate::read(class, &mut section);
                Some((class, predicate))
            });
            if let Some((class, _)) = &predicate {
                section.warn_of_unknown(class);
            }
            predicates.insert(alias, predicate.and_then(|(_, predicate)| predicate));
        }
        predicates
    }
}

/// Reads a transform's predicate and whether it is negated. The outer None means that the configuration is invalid.
fn read_predicate(
    section: &mut Section<'_>,
    predicates: &BTreeMap<Arc<str>, Option<Predicate>>,
) -> Option<Option<(Predicate, bool)>> {
    let alias = section.raw("predicate");
    section.flag("negate", false);
    // Connect reads it again, without trimming.
    let is_negated = section.raw("negate").is_some_and(|text| text.eq_ignore_ascii_case("true"));
    let Some(alias) = alias else {
        if section.raw("negate").is_none() {
            return Some(None);
        }
        let negate = section.key("negate");
        let predicate = section.key("predicate");
        let message = format!(
            "Config '{negate}' was provided but there is no config '{predicate}' defining a predicate to be negated."
        );
        section.error("type", message, "name the predicate, or remove negate");
        return None;
    };
    match predicates.get(alias) {
        Some(predicate) => predicate.clone().map(|predicate| Some((predicate, is_negated))),
        None => {
            let message = format!("There is no predicate {alias}");
            section.error("predicate", message, "list it in predicates, and give it a type");
            None
        }
    }
}

fn refuse_class(section: &mut Section<'_>, name: &str) {
    let sides: Vec<&str> = CLASSES
        .iter()
        .map(|class| class.name)
        .filter(|known| known.strip_prefix(name).is_some_and(|rest| rest.starts_with('$')))
        .collect();
    if !sides.is_empty() {
        let message = format!("This class is abstract and cannot be created. Did you mean {}?", sides.join(", "));
        section.error("type", message, "");
        return;
    }
    let full =
        CLASSES.iter().find(|class| class.name.strip_prefix(PACKAGE).is_some_and(|simple| simple.starts_with(name)));
    let hint = match full {
        Some(class) => format!("did you mean {}?", class.name),
        None => "only Apache Kafka's built-in transforms and Debezium's ExtractNewRecordState are available".to_owned(),
    };
    let message =
        format!("Invalid value {name} for configuration {}: Class {name} could not be found.", section.key("type"));
    section.error("type", message, hint);
}
