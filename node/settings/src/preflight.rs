//! The checks that need this machine: they resolve references, read certificates and keys, and create Kafka clients.
//! A starting node and `twinfeed config check` run the same ones. They write nothing and open no connection.

use std::{fs, path::Path, time::SystemTime};

use twinfeed_cluster::access::IssuerKeys;
use twinfeed_kafka::aws::{self, Authorization, Source};
use twinfeed_net::SecretAccess;
use twinfeed_telemetry::cause;
use twinfeed_wire::{Credentials, Error as WireError, ExpectedNode, TlsFiles};

use super::{
    ConfigError, ConnectorSettings, IssuerConfig, LoadedConfig, NodeConfig, TlsMode,
    aws_login::{self, AwsLogin},
    findings::Findings,
    kafka_properties, own_secrets, secrets,
    source::Problem,
};

/// Maximum size of a key set, in bytes. A real one has a few dozen KiB at most.
const KEY_SET_BYTES_MAX: u64 = 1 << 20;

/// A configuration with which a node can start on this machine.
#[derive(Debug)]
#[non_exhaustive]
pub struct PreparedConfig {
    /// Its references are resolved.
    pub config: NodeConfig,
    /// The node's certificate and CAs, if it has a certificate.
    pub credentials: Option<Credentials>,
    /// `None` unless the node logs in to Amazon MSK with IAM.
    pub aws: Option<aws::Options>,
    /// Further settings that are valid but probably unintended.
    pub warnings: Vec<String>,
    pub connectors: ConnectorSettings,
    pub secret_access: SecretAccess,
}

impl LoadedConfig {
    /// Resolves the references, loads the certificates, and checks the Kafka properties with librdkafka. Blocks for a
    /// fraction of a second.
    ///
    /// # Errors
    /// Every setting that is unusable, and every file or variable that is missing.
    pub async fn prepare(&self) -> Result<PreparedConfig, ConfigError> {
        let mut findings = Findings::new(&self.values);
        let (config, credentials) = self.examine(&mut findings).await;
        let Findings { invalid, missing, warnings, .. } = findings;
        let problems = [invalid, missing].concat();
        if !problems.is_empty() {
            return Err(self.invalid(problems));
        }
        let own = own_secrets::list(self, &config);
        let mut connectors = self.connectors.clone();
        connectors.files.denied.extend(own.files.iter().chain(own.properties.iter().map(|(file, _)| file)).cloned());
        let secret_access = SecretAccess::new(own, config.data_dir.clone(), connectors.scopes.clone()).await;
        Ok(PreparedConfig { config, credentials, aws: self.aws().cloned(), warnings, connectors, secret_access })
    }

    /// Runs the checks of `prepare`, and also reads the files that a node needs only later. A node starts without
    /// those, because another program may still write them.
    pub(super) async fn check(&self) -> Findings<'_> {
        let mut findings = Findings::new(&self.values);
        let (config, _) = self.examine(&mut findings).await;
        kafka_properties::check_token_files(&mut findings, &self.config.kafka.properties, &config.kafka);
        if let Some(issuer) = &config.access.issuer {
            check_issuer(&mut findings, issuer);
        }
        if let Some(options) = self.aws() {
            check_aws_files(&mut findings, options);
        }
        findings
    }

    fn aws(&self) -> Option<&aws::Options> {
        match &self.aws {
            AwsLogin::On(options) => Some(options),
            AwsLogin::Off | AwsLogin::Incomplete(_) => None,
        }
    }

    pub(super) fn invalid(&self, problems: Vec<Problem>) -> ConfigError {
        ConfigError::Invalid { place: self.place.clone(), problems }
    }

    async fn examine(&self, findings: &mut Findings<'_>) -> (NodeConfig, Option<Credentials>) {
        let mut config = self.config.clone();
        let credentials = node_credentials(findings, &config);
        secrets::prepare(findings, &mut config).await;
        let has_tokens = !matches!(self.aws, AwsLogin::Off);
        kafka_properties::prepare(findings, &mut config.kafka, &config.secrets.sources(), has_tokens).await;
        if let AwsLogin::Incomplete(variables) = &self.aws {
            findings.missing.extend_from_slice(variables);
        }
        if let Some(files) = self.traces.as_ref().and_then(|traces| traces.tls.as_ref()) {
            let variables = [
                "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE",
                "OTEL_EXPORTER_OTLP_CLIENT_KEY",
                "OTEL_EXPORTER_OTLP_CERTIFICATE",
            ];
            load(findings, files, variables);
        }
        (config, credentials)
    }
}

fn node_credentials(findings: &mut Findings<'_>, config: &NodeConfig) -> Option<Credentials> {
    let (path, _) = config.tls.files.own.as_ref()?;
    let keys = ["tls.certificate", "tls.key", "tls.authority"];
    let keys = keys.map(|key| if findings.is_set(key) { key } else { "tls.directory" });
    let credentials = load(findings, &config.tls.files, keys)?;
    let certificate = credentials.certificate()?;
    let path = path.display();
    let address = config.listen.advertise_internal.as_str();
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let node = ExpectedNode { cluster: &config.cluster.name, name: Some(&config.name), host };
    if config.tls.internal != TlsMode::Off
        && let Err(why) = certificate.verify_identifies(&node)
    {
        let advice = "correct `tls.directory` or `tls.certificate`";
        findings.warnings.push(format!("the certificate {path} {why}, so nodes will reject it; {advice}"));
    }
    if certificate.not_after <= SystemTime::now() {
        let advice = "renew it with `twinfeed tls renew`";
        findings.warnings.push(format!("the certificate {path} has expired, so peers will reject it; {advice}"));
    } else {
        let now_s = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        findings
            .warnings
            .extend(credentials.expiries().into_iter().filter_map(|it| it.problem("this node", now_s)).take(1));
    }
    Some(credentials)
}

/// Loads those of the files that can be opened. `settings` name the certificate, the key and the CAs.
fn load(findings: &mut Findings<'_>, files: &TlsFiles, settings: [&str; 3]) -> Option<Credentials> {
    let [of_certificate, of_key, of_authority] = settings;
    let own = files.own.clone().filter(|(certificate, key)| {
        [findings.is_readable(of_certificate, certificate), findings.is_readable(of_key, key)] == [true; 2]
    });
    let authority = files.authority.clone().filter(|authority| findings.is_readable(of_authority, authority));
    let error = match Credentials::load(TlsFiles { own, authority }) {
        Ok(credentials) => return Some(credentials),
        Err(error) => error,
    };
    let setting = match (&error, &files.own) {
        (WireError::Unusable { path, .. } | WireError::Unreadable { path, .. }, Some((certificate, key))) => {
            [(certificate, of_certificate), (key, of_key)].into_iter().find(|(file, _)| *file == path)
        }
        _ => None,
    };
    findings.add_invalid(setting.map_or(of_authority, |(_, setting)| setting), error.to_string());
    None
}

fn check_aws_files(findings: &mut Findings<'_>, options: &aws::Options) {
    let token_file = match &options.source {
        Source::Environment(_) => return,
        Source::WebIdentity { token_file, .. } => Some((aws_login::WEB_IDENTITY_TOKEN_FILE, token_file)),
        Source::Container { authorization: Some(Authorization::File(file)), .. } => {
            Some((aws_login::CONTAINER_TOKEN_FILE, file))
        }
        Source::Container { .. } | Source::InstanceMetadata { .. } => None,
    };
    if let Some((variable, file)) = token_file {
        findings.is_readable(variable, file);
    }
    let files = TlsFiles { own: None, authority: options.ca_file.as_ref().map(Into::into) };
    load(findings, &files, [aws_login::CA_BUNDLE; 3]);
}

fn check_issuer(findings: &mut Findings<'_>, issuer: &IssuerConfig) {
    const KEYS: &str = "access.issuer_keys";
    if issuer.keys.starts_with("https://") {
        let files = TlsFiles { own: None, authority: issuer.authority.as_ref().map(Into::into) };
        load(findings, &files, ["access.issuer_authority"; 3]);
    } else if findings.is_readable(KEYS, Path::new(&issuer.keys))
        && let Err(why) = read_key_set(&issuer.keys).and_then(|set| IssuerKeys::default().replace(&set))
    {
        findings.add_invalid(KEYS, format!("`{}` {why}", issuer.keys));
    }
}

fn read_key_set(path: &str) -> Result<Vec<u8>, String> {
    if fs::metadata(path).is_ok_and(|kind| kind.len() > KEY_SET_BYTES_MAX) {
        return Err(format!("is larger than {KEY_SET_BYTES_MAX} bytes"));
    }
    fs::read(path).map_err(|error| format!("cannot be read: {}", cause::describe(&error)))
}
