//! The permission that each method of the admin listener requires. Methods missing from the table are denied. A test
//! checks the table against the descriptors of all served methods.

use crate::model::access::Role::{self, Admin, Operate, Read};

/// The permission that a caller needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    /// None: health probes send no credentials.
    Nothing,
    /// This role. The handler checks the caller's connector pattern, or filters the response by it.
    Role(Role),
    /// This role for all connectors, because the method also affects other callers' connectors.
    RoleForAll(Role),
}

/// A method and its access requirements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Method {
    /// The gRPC path: `/package.Service/Method`.
    pub path: &'static str,
    pub needs: Needs,
    /// Whether the method makes a change, which is recorded in the audit log.
    pub changes: bool,
}

impl Method {
    /// The last part of the path.
    pub fn name(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or(self.path)
    }
}

const fn open(path: &'static str) -> Method {
    Method { path, needs: Needs::Nothing, changes: false }
}

const fn look(path: &'static str) -> Method {
    Method { path, needs: Needs::Role(Read), changes: false }
}

/// A method that changes one connector.
const fn work(path: &'static str) -> Method {
    Method { path, needs: Needs::Role(Operate), changes: true }
}

const fn change(path: &'static str, role: Role) -> Method {
    Method { path, needs: Needs::RoleForAll(role), changes: true }
}

const METHODS: [Method; 35] = [
    look("/twinfeed.admin.v1.ConnectorService/GetConnector"),
    look("/twinfeed.admin.v1.ConnectorService/ListConnectors"),
    look("/twinfeed.admin.v1.ConnectorService/CompareConnector"),
    look("/twinfeed.admin.v1.ConnectorService/WatchConnectors"),
    // Returns whole messages. A caller who may view the cluster is not necessarily allowed to read them in Kafka.
    Method { path: "/twinfeed.admin.v1.ConnectorService/TapConnector", needs: Needs::Role(Operate), changes: false },
    work("/twinfeed.admin.v1.ConnectorService/CreateConnector"),
    work("/twinfeed.admin.v1.ConnectorService/UpdateConnector"),
    work("/twinfeed.admin.v1.ConnectorService/DeleteConnector"),
    work("/twinfeed.admin.v1.ConnectorService/PauseConnector"),
    work("/twinfeed.admin.v1.ConnectorService/ResumeConnector"),
    work("/twinfeed.admin.v1.ConnectorService/StopConnector"),
    work("/twinfeed.admin.v1.ConnectorService/RestartConnector"),
    work("/twinfeed.admin.v1.ConnectorService/FailoverConnector"),
    look("/twinfeed.admin.v1.ClusterService/GetStatus"),
    look("/twinfeed.admin.v1.ClusterService/ListMembers"),
    look("/twinfeed.admin.v1.ClusterService/StreamEvents"),
    look("/twinfeed.admin.v1.ClusterService/GetServerInfo"),
    look("/twinfeed.admin.v1.ClusterService/ListPlugins"),
    look("/twinfeed.admin.v1.ClusterService/ListLoggers"),
    change("/twinfeed.admin.v1.ClusterService/SetLogLevel", Admin),
    change("/twinfeed.admin.v1.ClusterService/DrainNode", Operate),
    change("/twinfeed.admin.v1.ClusterService/UndrainNode", Operate),
    change("/twinfeed.admin.v1.ClusterService/RemoveNode", Admin),
    change("/twinfeed.admin.v1.ClusterService/LeadCluster", Operate),
    change("/twinfeed.admin.v1.ClusterService/UpgradeCluster", Admin),
    look("/twinfeed.admin.v1.AccessService/WhoAmI"),
    Method { path: "/twinfeed.admin.v1.AccessService/ListTokens", needs: Needs::RoleForAll(Admin), changes: false },
    change("/twinfeed.admin.v1.AccessService/CreateToken", Admin),
    change("/twinfeed.admin.v1.AccessService/RevokeToken", Admin),
    open("/grpc.health.v1.Health/Check"),
    open("/grpc.health.v1.Health/Watch"),
    look("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"),
    look("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo"),
    look("/metrics"),
    // From the Kafka Connect REST API. Its other endpoints map to the methods above.
    change("/admin/loggers", Admin),
];

/// Looks up a method by path. `None` means that it is not listed and must be denied.
pub fn method(path: &str) -> Option<&'static Method> {
    METHODS.iter().find(|method| method.path == path)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    /// Returns `/package.Service/Method` for every method in a descriptor set.
    fn described(set: &[u8]) -> Vec<String> {
        let set = FileDescriptorSet::decode(set).expect("a descriptor set");
        let mut paths = Vec::new();
        for file in &set.file {
            for service in &file.service {
                let service_name = format!("{}.{}", file.package(), service.name());
                paths.extend(service.method.iter().map(|method| format!("/{service_name}/{}", method.name())));
            }
        }
        paths
    }

    #[test]
    fn every_method_that_is_served_has_an_entry_and_no_entry_is_stale() {
        let served: BTreeSet<String> = [
            twinfeed_proto::DESCRIPTOR_SET,
            tonic_health::pb::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
            tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
        ]
        .into_iter()
        .flat_map(described)
        // Other nodes use a separate listener and authenticate with certificates.
        .filter(|path| !path.starts_with("/twinfeed.internal.v1."))
        .chain(["/metrics", "/admin/loggers"].map(str::to_owned))
        .collect();
        let listed: BTreeSet<String> = METHODS.iter().map(|method| method.path.to_owned()).collect();
        assert_eq!(served, listed, "each method needs a decision in METHODS");
        assert!(method("/twinfeed.admin.v1.ConnectorService/Unheard").is_none());
    }

    #[test]
    fn nothing_but_probes_is_open_and_nothing_changes_for_a_reader() {
        for method in &METHODS {
            match method.needs {
                Needs::Nothing => assert!(method.path.starts_with("/grpc.health."), "{method:?}"),
                Needs::Role(role) | Needs::RoleForAll(role) => {
                    assert!(!method.changes || role >= Operate, "{method:?}");
                }
            }
        }
    }
}
