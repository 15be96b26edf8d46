//! `twinfeed tls`: creates a CA and certificates in a directory, for a cluster without an existing CA. It runs on the
//! machine that keeps the CA key and only writes files; nodes reload changed certificates automatically.

mod ca_directory;

pub use crate::deprecated::tools_tls::*;
use std::{io, path::PathBuf, process::ExitCode};

use ca_directory::CaDirectory;
use clap::Subcommand;
use twinfeed_wire::{Certificate, HolderKind, is_name};

/// Default output directory.
const DIRECTORY: &str = "tls";

/// Subcommands of `twinfeed tls`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a CA, if there is none, and a certificate for each node; existing files are kept
    #[command(after_help = "Examples:\n  twinfeed tls init n1=10.0.0.1 n2=10.0.0.2,n2.example n3=10.0.0.3")]
    Init {
        /// The nodes' `cluster.name`
        #[arg(long, value_name = "NAME", value_parser = name, default_value = "twinfeed")]
        cluster: String,
        /// Node name, and the host names and addresses at which others reach it; repeat for each node
        #[arg(value_name = "NAME=HOST[,HOST…]", value_parser = node, required = true)]
        nodes: Vec<(String, Vec<String>)>,
        #[command(flatten)]
        place: CertificateOutputArgs,
    },
    /// Create a client certificate for a person or program that administers the cluster
    #[command(after_help = "Examples:\n  twinfeed tls client alice")]
    Client {
        /// Name of the client
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        place: CertificateOutputArgs,
    },
    /// Issue new certificates and keys for all nodes and clients, or for the named ones
    #[command(after_help = "Examples:\n  twinfeed tls renew")]
    Renew {
        /// Names of nodes and clients. Default: all
        names: Vec<String>,
        #[command(flatten)]
        place: CertificateOutputArgs,
    },
    /// Rotate the CA: add a new CA that is trusted alongside the old one, then remove the old one with --finish
    #[command(after_help = "Examples:\n  twinfeed tls rotate")]
    Rotate {
        /// Stop trusting the old CA; run this last, once every node presents a new certificate
        #[arg(long)]
        finish: bool,
        #[command(flatten)]
        place: CertificateOutputArgs,
    },
    /// Show the subject, expiry and issuer of certificates
    #[command(after_help = "Examples:\n  twinfeed tls show tls/n1/certificate.pem")]
    Show {
        /// PEM files
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
}

/// The output directory and the validity of new certificates.
#[derive(Debug, Clone, clap::Args)]
pub struct CertificateOutputArgs {
    /// CA directory, with a subdirectory for each node and client
    #[arg(long, value_name = "DIR", default_value = DIRECTORY)]
    out: PathBuf,
    /// Validity of new certificates, in days
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3_650))]
    days: u32,
}

/// An error of `twinfeed tls`.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read or write `{}`", path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{0}")]
    Unusable(String),
    #[error("cannot create the certificate")]
    Unmade(#[from] rcgen::Error),
}

fn name(text: &str) -> Result<String, String> {
    if is_name(text) {
        Ok(text.to_owned())
    } else {
        Err("expected 1 to 63 letters, digits, dots, dashes or underscores".to_owned())
    }
}

fn node(text: &str) -> Result<(String, Vec<String>), String> {
    let (name_text, hosts) = text.split_once('=').ok_or("expected NAME=HOST, such as n1=10.0.0.1")?;
    let hosts: Vec<String> = hosts.split(',').map(|host| host.trim().to_owned()).collect();
    if let Some(host) = hosts.iter().find(|host| host.is_empty() || host.contains(['/', ' ']) || is_with_port(host)) {
        return Err(format!("`{host}` is not a valid host: use a host name or an IP address, without a port"));
    }
    Ok((name(name_text)?, hosts))
}

fn is_with_port(host: &str) -> bool {
    host.parse::<std::net::IpAddr>().is_err() && host.contains(':')
}

/// Runs the command and prints what it created. Returns exit code 0, or 1 after printing the error.
pub fn run(command: Command) -> ExitCode {
    match execute(command) {
        Ok(report) => {
            print!("{report}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {:#}", anyhow::Error::new(error));
            ExitCode::FAILURE
        }
    }
}

fn execute(command: Command) -> Result<String, Error> {
    match command {
        Command::Init { cluster, nodes, place } => {
            let ca = CaDirectory::open_or_create(&place.out, &cluster)?;
            let mut report = String::new();
            for (name, hosts) in &nodes {
                let made = ca.issue_if_missing(HolderKind::Node, name, hosts, place.days)?;
                report += &match made {
                    Some(directory) => format!("created {}\n", directory.display()),
                    None => format!("{name} already has a certificate; `twinfeed tls renew {name}` issues a new one\n"),
                };
            }
            Ok(report + &instructions(&place.out))
        }
        Command::Client { name, place } => {
            let made = CaDirectory::open(&place.out)?.issue_if_missing(HolderKind::Client, &name, &[], place.days)?;
            let made = made.ok_or_else(|| {
                Error::Unusable(format!("{name} already has a certificate; renew it with `twinfeed tls renew {name}`"))
            })?;
            Ok(format!("created {}: certificate, key, and the cluster's CA certificate\n", made.display()))
        }
        Command::Renew { names, place } => {
            let renewed = CaDirectory::open(&place.out)?.renew(&names, place.days)?;
            let lines: String = renewed.iter().map(|directory| format!("renewed {}\n", directory.display())).collect();
            Ok(lines + "Copy them to where they are used; nodes reload them within seconds, without a restart.\n")
        }
        Command::Rotate { finish: false, place } => {
            CaDirectory::open(&place.out)?.rotate()?;
            Ok(format!(
                "created a new CA. {0}/*/authority.pem now contains both CAs.\n\
                 1. Copy it to every node and client.\n\
                 2. Run `twinfeed tls renew`, and copy the new certificates and keys.\n\
                 3. Run `twinfeed tls rotate --finish`, and copy {0}/*/authority.pem again.\n",
                place.out.display()
            ))
        }
        Command::Rotate { finish: true, place } => {
            CaDirectory::open(&place.out)?.finish_rotation()?;
            Ok(format!(
                "{}/*/authority.pem now contains only the new CA: copy it to every node and client.\n",
                place.out.display()
            ))
        }
        Command::Show { files } => files.iter().map(|file| show(file)).collect(),
    }
}

fn instructions(out: &std::path::Path) -> String {
    format!(
        "\nCopy {0}/NAME to /etc/twinfeed/tls on node NAME, readable only by the node's user, and add to its configuration:\n\n\
         [tls]\n\
         directory = \"/etc/twinfeed/tls\"\n\
         internal = \"required\"\n\n\
         Keep {0}/authority.key off the nodes: anyone who has it can issue certificates for cluster members.\n",
        out.display()
    )
}

fn show(file: &std::path::Path) -> Result<String, Error> {
    let mut report = String::new();
    for certificate in ca_directory::certificates(file)? {
        let Certificate { issuer, not_after, .. } = &certificate;
        let until = humantime::format_rfc3339_seconds(*not_after);
        let state = if *not_after < std::time::SystemTime::now() { "EXPIRED" } else { "valid until" };
        report += &format!("{}: for {certificate}; {state} {until}; signed by {issuer}\n", file.display());
    }
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_a_name_with_hosts() {
        assert_eq!(
            node("n1=10.0.0.1,::1,n1.example").map(|(name, hosts)| (name, hosts.len())),
            Ok(("n1".to_owned(), 3))
        );
        for wrong in ["n1", "=h", "n 1=h", "n1=", "n1=a,,b", "n1=10.0.0.1:7400", "n1=http://x"] {
            assert!(node(wrong).is_err(), "{wrong}");
        }
    }
}
