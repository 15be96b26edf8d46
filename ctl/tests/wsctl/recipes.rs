//! The built-in recipes, and their overrides.

use std::{collections::BTreeSet, fs, path::Path};

use crate::cluster::{Cluster, Ended};

fn run(cluster: &Cluster, line: &str) -> Ended {
    cluster.wsctl(&Vec::from_iter(line.split(' ')))
}

#[test]
fn every_example_is_a_recipe_that_needs_no_cluster_to_be_shown() {
    let cluster = Cluster::start();
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples");
    let mut names = BTreeSet::new();
    for file in
        ["feeds", "markets"].iter().flat_map(|directory| fs::read_dir(examples.join(directory)).expect("listed"))
    {
        let path = file.expect("a file").path();
        let name = path.file_stem().expect("a name").display();
        assert_eq!(run(&cluster, &format!("recipe show {name}")).stdout, fs::read_to_string(&path).expect("read"));
        names.insert(format!("recipe/{name}"));
    }
    assert_eq!(BTreeSet::from_iter(run(&cluster, "recipe ls -o name").stdout.lines().map(str::to_owned)), names);
    assert!(
        run(&cluster, "recipe ls -o wide").stdout.contains("TWINFEED_SECRET_KRAKEN_KEY,TWINFEED_SECRET_KRAKEN_SECRET")
    );
    assert!(cluster.facts().calls.is_empty());
}

#[test]
fn overrides_apply_to_every_part_of_a_market() {
    let cluster = Cluster::start();
    let recipe = "--recipe okx-spot --name eu --topic t --symbols A,B --symbols C \
                  --set twinfeed.market.symbols.per.connection=2 --set twinfeed.symbol.key= --set a=b=c";
    let ended = run(&cluster, &format!("apply {recipe}"));
    let connectors = cluster.facts().connectors.clone();
    let shares =
        Vec::from_iter(connectors.iter().map(|(name, it)| format!("{name}={}", it.config["twinfeed.symbols"])));
    assert_eq!(shares, ["eu-books-1=A,B", "eu-books-2=C", "eu-trades-1=A,B", "eu-trades-2=C"], "{ended:?}");
    for connector in connectors.values() {
        let keys = ["wsctl.market", "kafka.topic", "a", "twinfeed.symbol.key", "twinfeed.market.name"];
        let values = keys.map(|key| connector.config.get(key).map(String::as_str));
        assert_eq!(values, [Some("eu"), Some("t"), Some("b=c"), None, None]);
    }
    assert_eq!(run(&cluster, &format!("diff {recipe}")).code, 0);
    assert_eq!(
        run(&cluster, "apply --recipe binance-trades.json --name one --symbols X").stdout,
        "connector/one created\n"
    );
    assert_eq!(cluster.facts().connectors["one"].config["twinfeed.symbols"], "X");
}

#[test]
fn an_override_that_would_have_no_effect_is_refused() {
    let cluster = Cluster::start();
    for (arguments, why) in [
        ("--recipe binance-sopt", "did you mean binance-spot?"),
        ("--recipe discord --symbols A", "has no list of symbols"),
        ("--recipe okx-spot --symbols A --name=", "the name is empty"),
        ("--recipe okx-spot --symbols A --set name=", "the name is empty"),
        ("--recipe okx-spot --symbols ,", "the list is empty"),
        ("--recipe okx-spot --symbols A --set twinfeed.market.name=x", "must begin with x-"),
        ("-f x.json --topic t", "cannot be used with"),
    ] {
        let ended = run(&cluster, &format!("apply {arguments}"));
        assert!(ended.code == 2 && ended.stderr.contains(why), "{arguments}: {ended:?}");
    }
    assert!(cluster.facts().calls.is_empty());
}
