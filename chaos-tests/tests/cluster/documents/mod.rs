//! Tests of the documentation: commands parse and run, links resolve, and configurations are valid.
//!
//! A block's info string selects the check. `sh run` and `console run` blocks run in order on machines set up from
//! docs/cluster.md. Each command must exit with 0, or with N if its line has `# exit N`, and print the lines shown under
//! its `$ `, ignoring figures. Commands in `sh not-run: reason` blocks are only parsed. Other languages hold no commands.
//! A block tagged `file=NAME` is saved under that name before its page runs.

mod machines;
mod one_node;
mod page;
mod shape;
mod words;

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use machines::{Machines, ask};
use page::{Block, Page, Step, root};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    message::Headers as _,
};

/// Languages of blocks that hold no shell commands.
const DATA: [&str; 7] = ["text", "properties", "toml", "json", "yaml", "python", "sql"];
/// Line prefixes that mark a command, which a `text` block must not hold.
const COMMANDS: [&str; 8] = ["wsctl ", "twinfeed ", "cargo ", "just ", "docker ", "deploy/", "$ ", "sudo "];

/// The number of lines that are shown of a failing command.
const LAST_LINES: usize = 25;

fn pages() -> Vec<Page> {
    page::all().unwrap()
}

fn fail_with(problems: &[String]) {
    assert!(problems.is_empty(), "{} problems:\n{}", problems.len(), problems.join("\n"));
}

fn wrong_with(block: &Block) -> Option<&'static str> {
    let reason = block.tag.strip_prefix("not-run: ");
    match block.language.as_str() {
        "" => Some("has no language: `sh run`, `sh not-run: why`, `console run`, `text`, `toml` ..."),
        _ if block.is_shell() && !block.runs() && reason.is_none_or(|why| why.split(' ').count() < 3) => {
            Some("needs `run`, or `not-run: ` with a reason of at least three words")
        }
        _ if block.is_shell() && block.steps().is_empty() => Some("holds no command"),
        language if !block.is_shell() && !DATA.contains(&language) => {
            Some("is in a language that this test does not know")
        }
        "text"
            if block.tag != "usage" && block.lines.iter().any(|line| COMMANDS.iter().any(|c| line.starts_with(c))) =>
        {
            Some("is tagged `text` but holds a command")
        }
        _ => None,
    }
}

#[test]
fn every_block_says_whether_it_is_run() {
    let mut problems = Vec::new();
    for page in pages() {
        for block in &page.blocks {
            problems.extend(wrong_with(block).map(|why| format!("{}:{}: the block {why}", page.name, block.line)));
        }
    }
    fail_with(&problems);
}

#[test]
fn every_named_command_exists() {
    let mut problems = Vec::new();
    let mut named = 0;
    for page in pages() {
        let typed = page.blocks.iter().filter(|block| block.is_shell()).flat_map(Block::steps);
        let mut lines: Vec<(usize, String)> = typed.map(|step| (step.line, step.command)).collect();
        lines.extend(page.inline().into_iter().map(|(line, code)| (line, code.to_owned())));
        for (line, text) in lines {
            for command in words::commands(&text) {
                let Some(outcome) = exists(&command) else { continue };
                named += 1;
                problems.extend(outcome.err().map(|why| format!("{}:{line}: `{text}`: {why:#}", page.name)));
            }
        }
    }
    assert!(named > 100, "only {named} commands were found");
    fail_with(&problems);
}

/// Checks that a command of this project exists. Returns None for other programs, and for a name without arguments.
fn exists(words: &[String]) -> Option<Result<()>> {
    let (program, arguments) = words.split_first()?;
    let first = arguments.first()?.as_str();
    match program.as_str() {
        "wsctl" | "twinfeed" | "chaos" => Some(parses(program, arguments)),
        "target/release/chaos" => Some(parses("chaos", arguments)),
        "just" if first == "chaos" => Some(parses("chaos", &arguments[1..])),
        "just" => Some(is_in("justfile", &[&format!("\n{first}:"), &format!("\n{first} ")])),
        "cargo" => Some(cargo_target(arguments)),
        "./dev" if first == "cargo" => Some(workspace_test(arguments)),
        "deploy/drill.sh" if first != "SCENARIO" => Some(is_drill(arguments)),
        _ => None,
    }
}

/// Runs the command with `--help` appended, which parses the preceding arguments without acting on them.
fn parses(program: &str, arguments: &[String]) -> Result<()> {
    let arguments: Vec<String> = arguments.iter().cloned().chain(["--help".to_owned()]).collect();
    let (fine, printed) = ask(program, &arguments, root())?;
    ensure!(fine, "{}", printed.lines().next().unwrap_or_default());
    Ok(())
}

fn is_in(file: &str, any: &[&str]) -> Result<()> {
    let text = std::fs::read_to_string(root().join(file))?;
    ensure!(any.iter().any(|wanted| text.contains(wanted)), "{file} does not have it");
    Ok(())
}

fn is_drill(arguments: &[String]) -> Result<()> {
    let script = |option| std::process::Command::new(root().join("deploy/drill.sh")).arg(option).output();
    let scenarios = script("--list")?.stdout;
    let help = script("--help")?.stdout;
    let known = String::from_utf8([scenarios, help, b"all\n--list\n".to_vec()].concat())?;
    let known: Vec<&str> = known.lines().filter_map(|line| line.split_whitespace().next()).collect();
    for word in arguments.iter().map(String::as_str).filter(|word| word.parse::<u64>().is_err()) {
        ensure!(known.contains(&word), "deploy/drill.sh knows no `{word}`");
    }
    Ok(())
}

fn has_test(directory: &str, test: &str) -> bool {
    let tests = root().join(directory).join("tests");
    tests.join(format!("{test}.rs")).is_file() || tests.join(test).join("main.rs").is_file()
}

/// Checks that the test named in a `./dev cargo` command exists.
fn workspace_test(arguments: &[String]) -> Result<()> {
    let Some(test) = arguments.iter().skip_while(|word| *word != "--test").nth(1) else { return Ok(()) };
    let directories = ["chaos-tests", "dedup", "node", "node/writer"];
    ensure!(directories.iter().any(|directory| has_test(directory, test)), "none of {directories:?} has a test {test}");
    Ok(())
}

/// Checks that the package, test and binary named in a `cargo` command exist.
fn cargo_target(arguments: &[String]) -> Result<()> {
    let after = |flag: &str| arguments.iter().skip_while(|word| *word != flag).nth(1).map(String::as_str);
    let directory = match after("-p") {
        None => return Ok(()),
        Some("twinfeed-chaos") => "chaos-tests",
        Some("twinfeed-writer") => "node/writer",
        Some("twinfeed-transform") => "node/transform",
        Some(package) => package.strip_prefix("twinfeed-").context("not a package of this project")?,
    };
    let manifest = std::fs::read_to_string(root().join(directory).join("Cargo.toml")).context("no such package")?;
    if let Some(test) = after("--test") {
        ensure!(has_test(directory, test), "{directory} has no test {test}");
    }
    if let Some(name) = after("--bin") {
        ensure!(manifest.contains(&format!("name = \"{name}\"")), "{directory} has no binary {name}");
    }
    Ok(())
}

#[test]
fn every_link_leads_somewhere() {
    let pages = pages();
    let mut problems = Vec::new();
    for page in &pages {
        let directory = root().join(&page.name).parent().unwrap().to_owned();
        for (line, link) in page.links().into_iter().filter(|(_, link)| !link.starts_with("https://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = directory.join(file);
            let there = target.canonicalize().is_ok_and(|target| {
                let named = pages.iter().find(|page| root().join(&page.name).canonicalize().is_ok_and(|p| p == target));
                anchor.is_empty() || named.is_some_and(|page| page.anchors().iter().any(|known| known == anchor))
            });
            if !there {
                problems.push(format!("{}:{line}: {link} is a broken link", page.name));
            }
        }
    }
    fail_with(&problems);
}

#[test]
fn every_configuration_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.toml");
    let check = ["config", "check", "--config", "node.toml"].map(str::to_owned);
    let mut problems = Vec::new();
    let mut nodes = 0;
    for page in pages() {
        for block in page.blocks.iter().filter(|block| block.language == "toml") {
            nodes += 1;
            std::fs::write(&file, block.lines.join("\n")).unwrap();
            let (fine, printed) = ask("twinfeed", &check, dir.path()).unwrap();
            if !fine {
                problems.push(format!("{}:{}: {printed}", page.name, block.line));
            }
        }
    }
    assert!(nodes > 1, "only {nodes} configurations were found");
    std::fs::copy(root().join("deploy/systemd/node.toml"), &file).unwrap();
    let (fine, printed) = ask("twinfeed", &check, dir.path()).unwrap();
    assert!(fine, "deploy/systemd/node.toml: {printed}");
    fail_with(&problems);
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn every_command_does_what_its_page_says() {
    let pages = pages();
    let readme = pages.iter().find(|page| page.name == "README.md").unwrap();
    let setup = pages.iter().find(|page| page.name == "docs/cluster.md").unwrap();
    let mut machines = Machines::start(setup).unwrap();
    let mut problems = Vec::new();
    // README.md runs first, as users read it first.
    let others = pages.iter().filter(|page| page.name != "README.md");
    // TWINFEED_PAGE=README.md selects a single page.
    let wanted = std::env::var("TWINFEED_PAGE").ok();
    let wanted = |page: &&Page| wanted.as_ref().is_none_or(|name| *name == page.name);
    for page in std::iter::once(readme).chain(others).filter(wanted).filter(|page| page.blocks.iter().any(Block::runs))
    {
        machines.begin(page).unwrap();
        for block in page.blocks.iter().filter(|block| block.runs() && !one_node::runs(page, block)) {
            let outcomes = match block.language.as_str() {
                "python" => vec![(block.line, reads_a_header(block, machines.kafka()))],
                _ => block
                    .steps()
                    .into_iter()
                    .map(|step| (step.line, follow(|command| machines.type_in(command), &step)))
                    .collect(),
            };
            for (line, outcome) in outcomes {
                problems.extend(outcome.err().map(|why| format!("{}:{line}: {why:#}", page.name)));
            }
        }
        problems.extend(machines.end().err().map(|why| format!("{}: {why:#}", page.name)));
    }
    fail_with(&problems);
}

fn follow(type_in: impl FnOnce(&str) -> Result<(i32, String)>, step: &Step) -> Result<()> {
    let Step { command, shown, .. } = step;
    eprintln!("$ {command}");
    let (code, printed) = type_in(command).with_context(|| format!("`{command}`"))?;
    let wanted = match command.split_once("# exit ") {
        Some((_, code)) => code.split(' ').next().unwrap_or_default().parse().context("an exit code")?,
        None => 0,
    };
    // A failing command says why at the end of its output.
    let last: Vec<&str> = printed.lines().skip(printed.lines().count().saturating_sub(LAST_LINES)).collect();
    ensure!(code == wanted, "`{command}` ended with {code}, after:\n{}", last.join("\n"));
    let missing = shape::first_missing(shown, &printed);
    ensure!(
        missing.is_none(),
        "`{command}` did not print a line like\n{}\nbut\n{printed}",
        missing.unwrap_or_default()
    );
    Ok(())
}

/// Runs a Python block that decodes a record header, on the header of a real record.
fn reads_a_header(block: &Block, kafka: &str) -> Result<()> {
    let reader: BaseConsumer =
        ClientConfig::new().set("bootstrap.servers", kafka).set("group.id", "documents").create()?;
    let mut begin = TopicPartitionList::new();
    begin.add_partition_offset("trades", 0, Offset::Beginning)?;
    reader.assign(&begin)?;
    let record = reader.poll(std::time::Duration::from_secs(30)).context("no record in `trades`")??;
    let stamp = record.headers().context("a record without headers")?.iter().find(|header| header.key == "tf");
    let bytes = stamp.and_then(|header| header.value).context("a record without `tf`")?;
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let script = format!(
        "headers = {{'tf': bytes.fromhex('{hex}')}}\n{}\nassert version == 3 and epoch > 0 and last_sequence >= sequence > 0 and stream > 0, epoch\n\
         assert abs(received_ns / 1e6 - {}) < 3.6e6, received_ns",
        block.lines.join("\n"),
        record.timestamp().to_millis().context("a record without time")?
    );
    let output = std::process::Command::new("python3").args(["-c", &script]).output().context("python3")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[test]
fn an_untagged_block_is_rejected() {
    let wrong = |text: &str| wrong_with(&Page::read("p.md", text).blocks[0]).is_some();
    for bad in ["```\nx\n```", "```sh\nwsctl status\n```", "```sh not-run:\nx\n```", "```sh not-run: no\nx\n```"] {
        assert!(wrong(bad), "{bad}");
    }
    for bad in ["```text\nwsctl status\n```", "```sh run\n# nothing\n```", "```cobol\nx\n```"] {
        assert!(wrong(bad), "{bad}");
    }
    for good in ["```sh run\nwsctl status\n```", "```sh not-run: needs three machines\nx\n```", "```text\nx\n```"] {
        assert!(!wrong(good), "{good}");
    }
}

#[test]
fn a_command_that_does_not_exist_is_noticed() {
    let exists = |line: &str| exists(&words::commands(line)[0]).is_some_and(|outcome| outcome.is_ok());
    for good in
        ["wsctl connector ls -o json", "just chaos kill-owner --runs 3", "just verify", "twinfeed demo --kills 1"]
    {
        assert!(exists(good), "{good}");
    }
    for bad in [
        "wsctl conector ls",
        "wsctl status --verbos",
        "just nothing",
        "./dev cargo test --test none",
        "cargo test -p twinfeed-node --test none",
    ] {
        assert!(!exists(bad), "{bad}");
    }
    assert!(Path::new(root()).join("README.md").is_file());
}
