//! Tests of `config.rs`: sources and their precedence, reporting all problems at once, and the generated documentation.

use twinfeed_model::network::{LOOPBACK, PRIVATE};

use super::*;

fn environment(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn fine(text: &str, pairs: &[(&str, &str)]) -> LoadedConfig {
    parse(text, &environment(pairs), "host-1").unwrap_or_else(|problems| panic!("{}", lines(&problems)))
}

fn problems(text: &str, pairs: &[(&str, &str)]) -> Vec<String> {
    let problems = parse(text, &environment(pairs), "host-1").expect_err("something is wrong");
    problems.iter().map(ToString::to_string).collect()
}

#[test]
fn an_empty_configuration_is_a_single_node_cluster_on_loopback() {
    let LoadedConfig { config, warnings, .. } = fine("", &[]);
    assert_eq!(config.name, "host-1");
    assert_eq!(config.data_dir, PathBuf::from("./twinfeed-data"));
    assert!(config.cluster.members.is_empty());
    assert_eq!(config.listen.advertise_internal, "127.0.0.1:7400");
    assert_eq!(config.listen.advertise_admin, "127.0.0.1:9090");
    assert_eq!(config.cluster.heartbeat, Duration::from_millis(80));
    assert_eq!(config.limits.internal_message_bytes_max, 72 << 20);
    assert_eq!(config.feeds.allow, [LOOPBACK, PRIVATE].concat());
    assert_eq!(config.secrets.env_prefix, "TWINFEED_SECRET_");
    assert!(warnings.is_empty(), "{warnings:?}");
}

#[test]
fn the_environment_overrides_the_file_and_the_file_the_default() {
    let file = "zone = \"a\"\n[cluster]\nname = \"prod\"\nheartbeat = \"50ms\"\n";
    let config = fine(file, &[("TWINFEED_CLUSTER__NAME", "test"), ("TWINFEED_ZONE", "b")]).config;
    assert_eq!((config.zone.as_str(), config.cluster.name.as_str()), ("b", "test"));
    assert_eq!(config.cluster.heartbeat, Duration::from_millis(50));
    assert_eq!(config.cluster.election_max, Duration::from_millis(260));
}

#[test]
fn log_variables_override_the_file_in_order_of_precedence() {
    let file = "[log]\nfilter = \"warn\"\n";
    let filter = |pairs: &[(&str, &str)]| fine(file, pairs).config.log.filter;
    assert_eq!(filter(&[]), "warn");
    assert_eq!(filter(&[("TWINFEED_LOG__FILTER", "error")]), "error");
    assert_eq!(filter(&[("RUST_LOG", "debug"), ("TWINFEED_LOG__FILTER", "error")]), "debug");
    assert_eq!(filter(&[("TWINFEED_LOG", "trace"), ("RUST_LOG", "debug")]), "trace");
    assert_eq!(filter(&[("RUST_LOG", "")]), "warn");
}

#[test]
fn the_log_summary_and_compatibility_metrics_are_configurable() {
    let config = fine("", &[]).config;
    assert_eq!((config.summary, config.dialects.as_slice()), (Duration::from_secs(30), &[][..]));
    let file = "[log]\nsummary = \"0s\"\n[metrics]\ncompat = [\"strimzi\"]\n";
    let config = fine(file, &[]).config;
    assert_eq!((config.summary, config.dialects.as_slice()), (Duration::ZERO, &[CompatNames::Strimzi][..]));
    let problems = problems(file, &[("TWINFEED_METRICS__COMPAT", "strimzi,jmx")]);
    let expected = "`jmx` is unknown: use conduktor-readme, conduktor-runbook or strimzi";
    assert_eq!(problems, [format!("TWINFEED_METRICS__COMPAT: metrics.compat: {expected}")]);
}

#[test]
fn every_problem_is_reported_at_once_with_its_line() {
    let file = "name = \"a b\"\nzonee = \"x\"\n\n[cluster]\nheartbeat = \"5\"\nmember = []\n[limits]\n\
                admin_message_bytes_max = \"1GiB\"\n[log]\nformat = \"xml\"\n";
    let problems = problems(file, &[("TWINFEED_CLUSTER__MEMBER", "x"), ("TWINFEED_LISTEN__HTTP", "nowhere")]);
    let expected = [
        "line 6: cluster.member: unknown key, did you mean `cluster.members`?",
        "line 2: zonee: unknown key, did you mean `zone`?",
        "TWINFEED_CLUSTER__MEMBER: sets no known key, did you mean `TWINFEED_CLUSTER__MEMBERS`?",
        "line 1: name: `a b` is not a valid name: use 1 to 63 letters, digits, dots, dashes or underscores",
        "line 5: cluster.heartbeat: `5` is not a duration: use a number with a unit, such as 250ms or 5s",
        "TWINFEED_LISTEN__HTTP: listen.http: `nowhere` is not an address: use host:port, or [::1]:port for IPv6",
        "line 10: log.format: must be one of auto, text, json",
        "line 8: limits.admin_message_bytes_max: 1073741824 is out of range: 1048576 to 67108864",
    ];
    assert_eq!(problems, expected);
}

#[test]
fn a_dotted_name_below_a_known_key_is_an_unknown_key() {
    let problems = problems("[kafka]\nbootstrap.servers = \"k:9092\"\n", &[]);
    assert_eq!(problems, ["line 2: kafka.bootstrap.servers: unknown key, did you mean `kafka.bootstrap`?"]);
}

#[test]
fn broken_toml_names_the_line() {
    let problems = problems("name = \"n1\"\nzone = = 1\n", &[]);
    assert!(problems[0].starts_with("line 2: "), "{problems:?}");
}

#[test]
fn variables_of_a_service_called_twinfeed_are_not_ours() {
    fine("", &[("TWINFEED_PORT", "tcp://10.0.0.1:9090"), ("TWINFEED_SERVICE_HOST", "10.0.0.1")]);
}

#[test]
fn members_come_from_a_list_or_a_variable_and_set_the_advertised_address() {
    let file = "name = \"n2\"\n[cluster]\nmembers = [\"n1=a:1\", \"n2=b:2\"]\n[listen]\ninternal = \"0.0.0.0:2\"\n\
                allow_unprotected = true\n";
    let loaded = fine(file, &[]);
    assert_eq!(loaded.config.listen.advertise_internal, "b:2");
    assert!(loaded.warnings.iter().any(|warning| warning.contains("two nodes")), "{:?}", loaded.warnings);
    let listed = fine("", &[("TWINFEED_CLUSTER__MEMBERS", "n1=a:1, n2=b:2")]).config.cluster.members;
    assert_eq!(listed, loaded.config.cluster.members);
}

#[test]
fn member_lists_that_cannot_work_are_refused() {
    let members = |list: &str| problems(&format!("name = \"n1\"\ncluster.members = {list}\n"), &[]);
    assert!(members("[\"n1=a:1\", \"n1=b:1\"]")[0].contains("repeats a name"));
    assert!(members("[\"n1=a:1\", \"n2=a:1\"]")[0].contains("repeats a name or an address"));
    assert!(members("[\"n1\"]")[0].contains("name=host:port"));
    assert!(members("\"n1=a:1\"")[0].contains("expects a list"));
    let moved = problems("name = \"n1\"\ncluster.members = [\"n1=a:1\"]\nlisten.advertise_internal = \"b:1\"\n", &[]);
    assert!(moved[0].contains("`cluster.members` has `a:1`"), "{moved:?}");
}

#[test]
fn a_wildcard_needs_an_address_to_advertise() {
    let text = "listen.internal = \"0.0.0.0:7400\"\nlisten.admin = \"[::]:9090\"\nlisten.allow_unprotected = true\n";
    let wildcards = problems(text, &[]);
    assert_eq!(wildcards.len(), 2, "{wildcards:?}");
    let loaded =
        fine(&format!("{text}listen.advertise_internal = \"n1:7400\"\nlisten.advertise_admin = \"n1:9090\"\n"), &[]);
    assert_eq!(loaded.warnings.len(), 2, "both are open to the network: {:?}", loaded.warnings);
}

#[test]
fn timings_must_fit_each_other_and_listeners_differ() {
    let text = "cluster.heartbeat = \"200ms\"\ncluster.election_max = \"200ms\"\ncluster.dead_after = \"500ms\"\n\
                listen.http = \"127.0.0.1:9090\"\n";
    let keys: Vec<String> =
        problems(text, &[]).iter().map(|problem| problem.split(": ").nth(1).unwrap().to_owned()).collect();
    assert_eq!(keys, ["cluster.election_min", "cluster.election_max", "cluster.dead_after", "listen.http"]);
}

#[test]
fn kafka_properties_parse_with_or_without_quotes_and_passwords_stay_hidden() {
    let text = "[kafka.properties]\n\"security.protocol\" = \"sasl_ssl\"\nsasl.password = \"hunter2\"\nlinger.ms = 1\n";
    let loaded = fine(text, &[]);
    let properties = &loaded.config.kafka.properties;
    assert_eq!(properties["security.protocol"], "sasl_ssl");
    assert_eq!(properties["sasl.password"], "hunter2");
    assert_eq!(properties["linger.ms"], "1");
    let shown = format!("{:?}\n{}", loaded.config, loaded.effective());
    assert!(!shown.contains("hunter2") && shown.contains("[hidden]"), "{shown}");
    let same =
        fine("", &[("TWINFEED_KAFKA__PROPERTIES", "security.protocol=sasl_ssl; sasl.password=hunter2;linger.ms=1")]);
    assert_eq!(same.config.kafka.properties, *properties);
}

#[test]
fn kafka_security_properties_are_hidden_unless_known_to_be_harmless() {
    let text = "[kafka.properties]\n\"security.protocol\" = \"ssl\"\n\"ssl.key.pem\" = \"hunter2\"\n\
                \"ssl.keystore.key\" = \"hunter2\"\n\"sasl.username\" = \"hunter2\"\n\"ssl.ca.location\" = \"/ca\"\n\
                \"sasl.password\" = \"${file:/etc/twinfeed/secrets/kafka}\"\n";
    let loaded = fine(text, &[]);
    let shown = format!("{:?}\n{}", loaded.config, loaded.effective());
    assert!(!shown.contains("hunter2"), "{shown}");
    for visible in ["/ca", "${file:/etc/twinfeed/secrets/kafka}"] {
        assert!(shown.contains(visible), "{visible}: {shown}");
    }
}

#[test]
fn references_of_providers_that_do_not_exist_are_refused() {
    let problems = problems("[kafka.properties]\n\"sasl.password\" = \"${vault:kafka:pw}\"\n", &[]);
    assert!(problems[0].contains("`sasl.password`: ${vault:…} uses an unknown provider"), "{problems:?}");
    assert!(problems[0].contains("${env:…}, ${file:…} and ${directory:…}"), "{problems:?}");
}

#[test]
fn the_limits_on_feeds_and_references_are_configurable() {
    let text = "[feeds]\nallow = [\"10.1.0.0/16\"]\ndeny = [\"::/0\"]\nports = [443, \"8000-8999\"]\nschemes = [\"wss\"]\n\
                [secrets]\nenv_prefix = \"FEEDS_\"\nfile_root = \"/run/secrets\"\n";
    let config = fine(text, &[]).config;
    let shown = |networks: &[Network]| networks.iter().map(Network::to_string).collect::<Vec<_>>();
    assert_eq!(
        (shown(&config.feeds.allow), shown(&config.feeds.deny)),
        (vec!["10.1.0.0/16".into()], vec!["::/0".into()])
    );
    assert_eq!((config.feeds.ports, config.feeds.plain), (vec![443..=443, 8000..=8999], false));
    assert_eq!(
        (config.secrets.env_prefix.as_str(), config.secrets.file_root),
        ("FEEDS_", PathBuf::from("/run/secrets"))
    );
    let wrong = "secrets.env_prefix = \"\"\n[feeds]\nallow = [\"10.0.0.1/8\"]\nports = []\nschemes = [\"http\"]\n";
    let wrong = problems(wrong, &[]);
    for what in ["must not be empty", "write 10.0.0.0/8", "no feed could be read", "`http` is not a feed scheme"] {
        assert!(wrong.iter().any(|problem| problem.contains(what)), "{what}: {wrong:?}");
    }
    assert_eq!(wrong.len(), 4);
}

#[test]
fn loopback_is_open_to_feeds_as_long_as_the_admin_api_is_on_loopback() {
    let trusted = ("TWINFEED_LISTEN__ALLOW_UNPROTECTED", "true");
    let reachable = [("TWINFEED_LISTEN__ADMIN", "10.0.0.1:9090"), trusted];
    let loaded = fine("", &reachable);
    assert_eq!(loaded.config.feeds.allow, PRIVATE);
    assert!(loaded.effective().contains("allow = [\"private\"]  # default"), "{}", loaded.effective());
    let asked = [reachable[0], trusted, ("TWINFEED_FEEDS__ALLOW", "loopback, 10.0.0.0/8")];
    assert_eq!(fine("", &asked).config.feeds.allow.len(), LOOPBACK.len() + 1);
    assert_eq!(fine("feeds.allow = []", &[]).config.feeds.allow, []);
}

#[test]
fn variables_that_hold_connector_secrets_are_not_keys() {
    fine("", &[("TWINFEED_SECRET_FEED__KEY", "x")]);
    fine("", &[("TWINFEED_SECRETS__ENV_PREFIX", "TWINFEED_FEEDS_"), ("TWINFEED_FEEDS__KEY", "x")]);
    assert_eq!(problems("", &[("TWINFEED_FEEDS__KEY", "x")]).len(), 1);
}

#[test]
fn the_effective_values_parse_to_the_same_configuration() {
    let loaded = fine("zone = \"a \\\"b\\\"\"\ncluster.members = [\"host-1=h:1\"]\n", &[("TWINFEED_LOG", "debug")]);
    let effective = loaded.effective();
    assert!(effective.contains("zone = \"a \\\"b\\\"\"  # line 1"), "{effective}");
    assert!(effective.contains("filter = \"debug\"  # TWINFEED_LOG"), "{effective}");
    assert_eq!(fine(&effective, &[]).config, loaded.config);
}

/// `just docs` sets `TWINFEED_WRITE_DOCS` to write the generated part instead of comparing it.
#[test]
fn the_document_has_not_drifted() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/configuration.md");
    let on_disk = fs::read_to_string(path).unwrap();
    let begin = "<!-- begin: twinfeed config docs -->\n";
    let end = "<!-- end: twinfeed config docs -->";
    let (before, rest) = on_disk.split_once(begin).expect("the generated part has a begin marker");
    let (part, after) = rest.split_once(end).expect("the generated part has an end marker");
    if env::var_os("TWINFEED_WRITE_DOCS").is_some() {
        fs::write(path, format!("{before}{begin}{}{end}{after}", document())).unwrap();
    } else {
        assert_eq!(part, document(), "run `just docs` to write the new text");
    }
}

#[test]
fn an_unprotected_internal_listener_needs_an_explicit_opt_in() {
    let open = "listen.internal = \"10.0.0.1:7400\"\n";
    let refused = problems(open, &[]);
    assert!(refused.len() == 1 && refused[0].contains("twinfeed tls init"), "{refused:?}");
    assert!(refused[0].contains("listen.allow_unprotected = true"), "{refused:?}");
    assert!(fine(&format!("{open}listen.allow_unprotected = true\n"), &[]).warnings[0].contains("is open"));
    let files = "tls.certificate = \"c\"\ntls.key = \"k\"\ntls.authority = \"a\"\n";
    assert!(fine(&format!("{open}{files}tls.internal = \"required\"\n"), &[]).warnings.is_empty());
    let changing = fine(&format!("{open}{files}tls.internal = \"optional\"\n"), &[]).warnings;
    assert!(changing[0].contains("once every node uses TLS"), "{changing:?}");
}

#[test]
fn tls_without_its_files_names_them() {
    let keys = |text: &str| {
        problems(text, &[])
            .iter()
            .map(|line| line.split(": ").nth(1).unwrap_or_default().to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(keys("tls.internal = \"required\"\n"), ["tls.certificate", "tls.key", "tls.authority"]);
    assert_eq!(keys("tls.http = \"optional\"\ntls.key = \"k\"\n"), ["tls.certificate"]);
    assert_eq!(keys("tls.certificate = \"c\"\n"), ["tls.key"]);
    let own = fine("[tls]\ndirectory = \"d\"\nauthority = \"a\"\ninternal = \"required\"\n", &[]).config.tls.files;
    assert_eq!(own.own, Some((PathBuf::from("d/certificate.pem"), PathBuf::from("d/key.pem"))));
    assert_eq!(own.authority, Some(PathBuf::from("a")));
    assert_eq!(keys("tls.admin = \"on\"\n"), ["tls.admin"]);
}

#[test]
fn signed_tokens_need_all_issuer_keys_to_be_set() {
    let issuer = "access.issuer = \"https://login.example\"\n";
    let claims = "access.claims = [\"groups:ops=admin\"]\n";
    let refused = problems(issuer, &[]);
    assert!(refused.len() == 2 && refused[0].contains("access.issuer_keys"), "{refused:?}");
    let plain = format!("{issuer}{claims}access.issuer_keys = \"http://login.example/keys\"\n");
    assert!(problems(&plain, &[])[0].contains("must be an https URL"));
    let whole = format!("{issuer}{claims}access.issuer_keys = \"keys.json\"\n");
    let at = fine(&whole, &[]).config.access.issuer.expect("an issuer");
    assert_eq!((at.keys.as_str(), at.authority, at.audience.as_str()), ("keys.json", None, "twinfeed"));
    let at = fine(&format!("{whole}access.issuer_authority = \"ca.pem\"\n"), &[]).config.access.issuer;
    assert_eq!(at.and_then(|at| at.authority).as_deref(), Some("ca.pem"));
}
