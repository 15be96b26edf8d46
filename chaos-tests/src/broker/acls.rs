//! A broker with authentication and authorisation: TLS, SASL, client certificates and ACLs. Its plaintext listener
//! stays open to the tests, with all permissions.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    time::Duration,
};

use rcgen::{CertificateParams, DnType, KeyPair};

use super::{Error, process};

/// The user of every client, with any mechanism.
pub const USER: &str = "twinfeed";
pub const PASSWORD: &str = "canary-of-kafka";
const ANSWER_MAX: Duration = Duration::from_secs(10);
const CREATE_ACLS: i16 = 30;
const DELETE_ACLS: i16 = 31;

/// Authentication mechanism of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Login {
    Scram256,
    Scram512,
    Plain,
    /// An OAuth 2.0 token.
    Token,
    Certificate,
}

/// ACL resource type, with Kafka's protocol codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
}

/// ACL operation, with Kafka's protocol codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Read = 3,
    Write = 4,
    Create = 5,
    Describe = 8,
    DescribeConfigs = 10,
}

/// One ACL: allows `USER` the operation on all resources whose name starts with `prefix`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acl {
    pub resource: Resource,
    pub prefix: &'static str,
    pub operation: Operation,
}

/// Minimum permissions of a node for topics that start with `t`; docs/security.md lists them.
pub const REQUIRED_ACLS: &[Acl] = &[
    Acl { resource: Resource::Topic, prefix: "t", operation: Operation::Read },
    Acl { resource: Resource::Topic, prefix: "t", operation: Operation::Write },
    Acl { resource: Resource::TransactionalId, prefix: "twinfeed.", operation: Operation::Write },
];
/// Additional permissions to create topics and read their limits.
pub const OPTIONAL_ACLS: &[Acl] = &[
    Acl { resource: Resource::Topic, prefix: "t", operation: Operation::Create },
    Acl { resource: Resource::Topic, prefix: "t", operation: Operation::DescribeConfigs },
];

/// Ports of the authenticated listeners.
#[derive(Debug, Clone, Copy)]
pub(super) struct SecurePorts {
    pub(super) sasl: u16,
    pub(super) certificates: u16,
}

/// Client settings for the authenticated listeners, and control over the ACLs.
#[derive(Debug, Clone)]
pub struct SecureAccess {
    pub(super) sasl: SocketAddr,
    pub(super) certificates: SocketAddr,
    pub(super) plain: SocketAddr,
    pub(super) tokens: SocketAddr,
    pub(super) directory: PathBuf,
}

impl SecureAccess {
    /// Returns `host:port` for `bootstrap.servers`.
    pub fn bootstrap(&self, login: Login) -> String {
        if login == Login::Certificate { self.certificates.to_string() } else { self.sasl.to_string() }
    }

    /// Returns librdkafka client properties for this mechanism and password.
    pub fn properties(&self, login: Login, password: &str) -> Vec<(String, String)> {
        let file = |name: &str| self.directory.join(name).display().to_string();
        let by_password = |mechanism: &str| {
            vec![
                ("security.protocol", "sasl_ssl".to_owned()),
                ("sasl.mechanism", mechanism.to_owned()),
                ("sasl.username", USER.to_owned()),
                ("sasl.password", password.to_owned()),
            ]
        };
        let mut properties = match login {
            Login::Scram256 => by_password("SCRAM-SHA-256"),
            Login::Scram512 => by_password("SCRAM-SHA-512"),
            Login::Plain => by_password("PLAIN"),
            Login::Token => vec![
                ("security.protocol", "sasl_ssl".to_owned()),
                ("sasl.mechanism", "OAUTHBEARER".to_owned()),
                ("sasl.oauthbearer.method", "oidc".to_owned()),
                ("sasl.oauthbearer.token.endpoint.url", format!("http://{}/token", self.tokens)),
                ("sasl.oauthbearer.client.id", USER.to_owned()),
                ("sasl.oauthbearer.client.secret", password.to_owned()),
            ],
            Login::Certificate => vec![
                ("security.protocol", "ssl".to_owned()),
                ("ssl.certificate.location", file("client.crt")),
                ("ssl.key.location", file("client.key")),
            ],
        };
        properties.push(("ssl.ca.location", file("broker.crt")));
        properties.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// Creates these ACLs.
    pub fn grant(&self, rights: &[Acl]) -> Result<(), Error> {
        self.send_acl_request(CREATE_ACLS, rights)
    }

    /// Deletes these ACLs and keeps the others.
    pub fn revoke(&self, rights: &[Acl]) -> Result<(), Error> {
        self.send_acl_request(DELETE_ACLS, rights)
    }

    /// Sends `CreateAcls` or `DeleteAcls` in version 1, where both have the same layout. The rdkafka crate offers neither.
    fn send_acl_request(&self, api: i16, rights: &[Acl]) -> Result<(), Error> {
        let mut request = Vec::new();
        let text = |request: &mut Vec<u8>, text: &str| {
            request.extend((text.len() as i16).to_be_bytes());
            request.extend(text.as_bytes());
        };
        request.extend(api.to_be_bytes());
        request.extend([0, 1, 0, 0, 0, 7]);
        text(&mut request, "test");
        request.extend((rights.len() as i32).to_be_bytes());
        for right in rights {
            request.push(right.resource as u8);
            text(&mut request, right.prefix);
            // Pattern type: prefixed.
            request.push(4);
            text(&mut request, &format!("User:{USER}"));
            text(&mut request, "*");
            request.extend([right.operation as u8, 3]);
        }
        let mut tcp = TcpStream::connect(self.plain).map_err(process("ask"))?;
        tcp.set_read_timeout(Some(ANSWER_MAX)).map_err(process("ask"))?;
        tcp.write_all(&[&(request.len() as i32).to_be_bytes()[..], &request].concat()).map_err(process("ask"))?;
        let mut length = [0; 4];
        tcp.read_exact(&mut length).map_err(process("ask"))?;
        let mut answer = vec![0; u32::from_be_bytes(length) as usize];
        tcp.read_exact(&mut answer).map_err(process("ask"))?;
        // The first entry's error code follows the correlation id, throttle time and count.
        match answer.get(12..14) {
            Some([0, 0]) => Ok(()),
            code => Err(process("change the ACLs of")(std::io::Error::other(format!("error code {code:?}")))),
        }
    }
}

impl SecurePorts {
    /// Creates self-signed certificates in the broker's directory.
    pub(super) fn prepare(directory: &Path, host: &str) -> Result<(), Error> {
        for (name, host) in [("broker", host), ("client", USER)] {
            let failed = |error: rcgen::Error| process("certify")(std::io::Error::other(error));
            let key = KeyPair::generate().map_err(failed)?;
            let mut parameters = CertificateParams::new([host.to_owned()]).map_err(failed)?;
            parameters.distinguished_name.push(DnType::CommonName, host);
            let certificate = parameters.self_signed(&key).map_err(failed)?.pem();
            for (end, text) in [
                ("crt", certificate.clone()),
                ("key", key.serialize_pem()),
                ("pem", format!("{}{certificate}", key.serialize_pem())),
            ] {
                fs::write(directory.join(format!("{name}.{end}")), text).map_err(process("certify"))?;
            }
        }
        Ok(())
    }

    /// Returns the values for the storage tool's `--add-scram`.
    pub(super) fn credentials() -> [String; 2] {
        ["SCRAM-SHA-256", "SCRAM-SHA-512"].map(|how| format!("{how}=[name={USER},password={PASSWORD}]"))
    }

    /// Returns the broker's security properties. Clients of the plaintext listener and controllers are the anonymous superuser.
    pub(super) fn text(directory: &Path) -> String {
        let file = |name: &str| directory.join(name).display().to_string();
        let module = "org.apache.kafka.common.security";
        let mut text = format!(
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             allow.everyone.if.no.acl.found=false\n\
             super.users=User:ANONYMOUS\n\
             listener.name.sasl.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER\n\
             listener.name.sasl.oauthbearer.sasl.jaas.config={module}.oauthbearer.OAuthBearerLoginModule required;\n\
             listener.name.sasl.plain.sasl.jaas.config={module}.plain.PlainLoginModule required user_{USER}=\"{PASSWORD}\";\n\
             listener.name.certificates.ssl.client.auth=required\n\
             listener.name.certificates.ssl.truststore.type=PEM\n\
             listener.name.certificates.ssl.truststore.location={}\n\
             listener.name.certificates.ssl.principal.mapping.rules=RULE:^CN=([a-z]+).*$/$1/\n",
            file("client.crt"),
        );
        for how in ["256", "512"] {
            let login = format!("{module}.scram.ScramLoginModule required;");
            text.push_str(&format!("listener.name.sasl.scram-sha-{how}.sasl.jaas.config={login}\n"));
        }
        for listener in ["sasl", "certificates"] {
            let store = format!("listener.name.{listener}.ssl.keystore");
            text.push_str(&format!("{store}.type=PEM\n{store}.location={}\n", file("broker.pem")));
        }
        text
    }
}
