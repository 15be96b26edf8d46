//! Released interfaces keep working: every line of `<commit>.txt` must be an interface of this tree.
//!
//! Interfaces are read from files that other tests hold equal to the build: the generated reference pages, `metrics.golden`, the OpenAPI
//! description, and the proto file. To record a release, name its checkout in `TWINFEED_RELEASE_TREE` and its commit in `TWINFEED_RELEASE`.

mod rust_items;

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
};

use serde_json::Value;

/// The texts between backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// The cells of a table row.
fn cells(line: &str) -> Option<Vec<&str>> {
    Some(line.strip_prefix("| ")?.strip_suffix(" |")?.split(" | ").map(str::trim).collect())
}

/// Commands, their arguments with defaults and values, and exit codes.
fn command_line(program: &str, page: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut command = program;
    for line in page.lines() {
        if let Some(heading) = line.strip_prefix("## `").or_else(|| line.strip_prefix("### `")) {
            command = heading.trim_end_matches('`');
            found.push(format!("command {command}"));
        }
        let Some(cells) = cells(line) else { continue };
        if cells[0].parse::<u8>().is_ok() {
            found.push(format!("exit code {program} {}", cells[0]));
        }
        for name in quoted(cells[0]).filter_map(|argument| argument.split(' ').next()) {
            found.push(format!("argument {command} {name}"));
            found.extend(quoted(cells[1]).map(|default| format!("default {command} {name} = {default}")));
            let help = cells.get(2).copied().unwrap_or_default();
            let values = quoted(help).filter(|value| help.contains(&format!("`{value}` (")) && !value.contains(' '));
            found.extend(values.map(|value| format!("value {command} {name} {value}")));
        }
    }
    found
}

/// The keys of nodes and connectors, with their defaults.
fn keys(page: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut key = "";
    for line in page.lines() {
        if line.starts_with("**`") {
            key = quoted(line).next().unwrap();
            found.extend(quoted(line).map(|name| format!("node key {name}")));
        } else if let Some(cells) = cells(line) {
            for key in quoted(cells[0]) {
                found.push(format!("connector key {key}"));
                let defaults = cells.get(2).into_iter().flat_map(|cell| quoted(cell));
                found.extend(defaults.map(|default| format!("default {key} = {default}")));
            }
        } else if let Some((_, default)) = line.split_once("Default: `") {
            found.push(format!("default {key} = {}", default.split('`').next().unwrap()));
        }
    }
    found
}

/// Methods, fields and enum values, with types and numbers. The JSON of `wsctl` is the proto3 mapping of these.
fn proto(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut scopes = Vec::new();
    for line in text.lines().map(|line| line.split("//").next().unwrap().trim()) {
        if line.starts_with("rpc ") || line.ends_with(';') && !scopes.is_empty() && !line.starts_with("reserved") {
            let declaration = line.split(['[', '{', ';']).next().unwrap().trim();
            found.push(format!("proto {}: {declaration}", scopes.join(".")));
        }
        if line.ends_with('{') {
            scopes.push(line.split(' ').nth(1).unwrap());
        } else if line == "}" {
            scopes.pop();
        }
    }
    found
}

/// Routes with their status codes, and the fields of their JSON.
fn rest(description: &Value) -> Vec<String> {
    let entries = |value: &Value| value.as_object().cloned().unwrap_or_default();
    let mut found = Vec::new();
    for (path, methods) in entries(&description["paths"]) {
        for (method, operation) in entries(&methods) {
            found.extend(entries(&operation["responses"]).keys().map(|code| format!("route {method} {path} {code}")));
        }
    }
    for (name, schema) in entries(&description["components"]["schemas"]) {
        found.extend(entries(&schema["properties"]).keys().map(|field| format!("json {name}.{field}")));
    }
    found
}

/// The text of all files below a directory.
fn sources(directory: &Path) -> String {
    let read = |path: PathBuf| if path.is_dir() { sources(&path) } else { fs::read_to_string(path).unwrap() };
    fs::read_dir(directory).unwrap().map(|entry| read(entry.unwrap().path())).collect()
}

/// The kinds in the table of events that the sources also name.
fn events(page: &str, sources: &str) -> Vec<String> {
    let section = page.split("\n## ").find(|section| section.starts_with("Events")).unwrap();
    let kinds = section.lines().filter_map(cells).flat_map(|cells| quoted(cells[0]));
    kinds.filter(|kind| sources.contains(&format!("\"{kind}\""))).map(|kind| format!("event {kind}")).collect()
}

fn interfaces(root: &Path) -> BTreeSet<String> {
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap();
    let lists = [
        command_line("wsctl", &read("docs/wsctl.md")),
        command_line("twinfeed", &read("docs/twinfeed.md")),
        keys(&read("docs/configuration.md")),
        proto(&read("proto/twinfeed/admin/v1/admin.proto")),
        rest(&serde_json::from_str(&read("node/src/api/connect/openapi.json")).unwrap()),
        read("node/tests/metrics.golden").lines().map(|line| format!("metric {line}")).collect(),
        events(
            &read("docs/operations.md"),
            &["node/src", "node/cluster/src", "node/kafka/src", "node/tasks/src", "node/writer/src"]
                .map(|path| sources(&root.join(path)))
                .concat(),
        ),
    ];
    lists.into_iter().flatten().collect()
}

#[test]
fn every_released_interface_is_still_there() {
    let node = Path::new(env!("CARGO_MANIFEST_DIR"));
    let directory = node.join("tests/released");
    if let (Some(tree), Ok(commit)) = (env::var_os("TWINFEED_RELEASE_TREE"), env::var("TWINFEED_RELEASE")) {
        let lines: String = interfaces(&PathBuf::from(tree)).into_iter().map(|line| line + "\n").collect();
        fs::write(directory.join(format!("{commit}.txt")), lines).unwrap();
    }
    let current = interfaces(node.parent().unwrap());
    let files = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let lists = files.filter(|path| path.extension().is_some_and(|extension| extension == "txt"));
    let released: String = lists.map(|path| fs::read_to_string(path).unwrap()).collect();
    assert!(released.lines().count() > 1_000, "the list of a release is missing");
    let broken: Vec<&str> = released.lines().filter(|line| !current.contains(*line)).collect();
    assert!(broken.is_empty(), "released, and now removed or changed: {broken:#?}");
}
