//! Checks that the certificate of a call's connection belongs to the node that the call claims to come from. Every
//! service on the internal listener uses this one check.

use tonic::Status;
use twinfeed_model::{connector::NodeRecord, ids::NodeId};
use twinfeed_wire::{Certificate, ConnectionPeer, ExpectedNode, Protection};

use super::member::Member;

/// The identity that a call claims.
#[derive(Debug, Clone, Copy)]
pub(super) enum Caller<'a> {
    Member(NodeId),
    /// A node that asks to become a member.
    Joining(&'a NodeRecord),
    /// A node that belongs to no cluster yet, or whose cluster is not yet known to this node.
    Unnamed,
}

impl Member {
    /// Refuses a caller whose certificate does not match its claimed identity.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`, naming the subject of the certificate.
    pub(super) fn check_caller(&self, peer: Option<&ConnectionPeer>, caller: Caller<'_>) -> Result<(), Status> {
        let why = match (peer.and_then(|peer| peer.certificate.as_ref()), &self.options.protection) {
            (Some(certificate), _) => match self.check_certificate(certificate, peer, caller) {
                Ok(()) => return Ok(()),
                Err(why) => format!("the certificate {why}"),
            },
            (None, Protection::Required(_)) => "no client certificate was presented".to_owned(),
            (None, Protection::Off | Protection::Optional(_)) => return Ok(()),
        };
        let from = peer.map_or_else(|| "an unknown peer".to_owned(), |peer| peer.address.to_string());
        let claim = match caller {
            Caller::Member(id) => format!(" as node {id}"),
            Caller::Joining(node) => format!(" to join as `{}`", node.name),
            Caller::Unnamed => String::new(),
        };
        self.rejections.log("internal", &format!("refused a call from {from}{claim}: {why}"));
        Err(Status::permission_denied(format!("node `{}` refuses the call: {why}", self.options.name)))
    }

    fn check_certificate(
        &self,
        certificate: &Certificate,
        peer: Option<&ConnectionPeer>,
        caller: Caller<'_>,
    ) -> Result<(), String> {
        let cluster = self.options.cluster_name.as_str();
        let node = |name, address| ExpectedNode { cluster, name, host: host(address) };
        let state = self.state();
        match caller {
            Caller::Joining(node_record) => {
                certificate.verify_identifies(&node(Some(node_record.name.as_str()), &node_record.internal_address))
            }
            Caller::Member(id) => match state.nodes().get(&id) {
                Some(member) => {
                    certificate.verify_identifies(&node(Some(member.name.as_str()), &member.internal_address))
                }
                // A node with a leader knows all members. A node without one may lag behind, and may need to accept an
                // unknown node in order to catch up.
                None if !self.is_in_raft(id)
                    && self.leader().is_some_and(|leader| state.nodes().contains_key(&leader)) =>
                {
                    Err(format!("is for {certificate}, and node {id} is not a member of this cluster"))
                }
                None => self.check_certificate(certificate, peer, Caller::Unnamed),
            },
            Caller::Unnamed if certificate.identity.is_some() => certificate.verify_identifies(&node(None, "")),
            Caller::Unnamed => {
                let members = state.nodes().values().map(|member| (member.name.as_str(), &member.internal_address));
                let listed = self.options.initial_members.iter().map(|(name, address)| (name.as_str(), address));
                let known = members.chain(listed).map(|(name, address)| node(Some(name), address));
                if known.into_iter().any(|node| certificate.verify_identifies(&node).is_ok()) {
                    return Ok(());
                }
                let ip = peer.map(|peer| peer.address.ip().to_canonical().to_string()).unwrap_or_default();
                certificate.verify_identifies(&ExpectedNode { cluster, name: None, host: &ip })
            }
        }
    }
}

impl Member {
    /// A node appears in Raft's membership slightly earlier than in the cluster state.
    fn is_in_raft(&self, id: NodeId) -> bool {
        self.raft.metrics().borrow().membership_config.membership().get_node(&id).is_some()
    }
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}
