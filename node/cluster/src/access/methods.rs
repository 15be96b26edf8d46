//! The permission that each method of the admin listener requires. Methods missing from the table are denied. A test
//! checks the table against the descriptors of all served methods.

use twinfeed_model::access::AccessRole::{self, Admin, Operate, Read};

/// The permission that a caller needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequiredPermission {
    /// None: health probes send no credentials.
    Nothing,
    /// This role. The handler checks the caller's connector pattern, or filters the response by it.
    Role(AccessRole),
    /// This role for all connectors, because the method also affects other callers' connectors.
    RoleForAll(AccessRole),
}

/// A method and its access requirements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdminMethod {
    /// The gRPC path: `/package.Service/Method`.
    pub path: &'static str,
    pub needs: RequiredPermission,
    /// Whether the method makes a change, which is recorded in the audit log.
    pub changes: bool,
}

impl AdminMethod {
    /// The last part of the path.
    pub fn name(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or(self.path)
    }
}

const fn open(path: &'static str) -> AdminMethod {
    AdminMethod { path, needs: RequiredPermission::Nothing, changes: false }
}

const fn read_only(path: &'static str) -> AdminMethod {
    AdminMethod { path, needs: RequiredPermission::Role(Read), changes: false }
}

/// A method that changes one connector.
const fn connector_change(path: &'static str) -> AdminMethod {
    AdminMethod { path, needs: RequiredPermission::Role(Operate), changes: true }
}

const fn cluster_change(path: &'static str, role: AccessRole) -> AdminMethod {
    AdminMethod { path, needs: RequiredPermission::RoleForAll(role), changes: true }
}

const METHODS: [AdminMethod; 50] = [
    read_only("/twinfeed.admin.v1.ConnectorService/GetConnector"),
    read_only("/twinfeed.admin.v1.ConnectorService/ListConnectors"),
    read_only("/twinfeed.admin.v1.ConnectorService/CompareConnector"),
    read_only("/twinfeed.admin.v1.ConnectorService/WatchConnectors"),
    read_only("/twinfeed.admin.v1.ConnectorService/GetConnectorOffsets"),
    read_only("/twinfeed.admin.v1.CoverageService/GetCoverage"),
    read_only("/twinfeed.admin.v1.HistoryService/ExamineCoverage"),
    read_only("/twinfeed.admin.v1.HistoryService/ListStreamHistories"),
    // Returns whole messages. A caller who may view the cluster is not necessarily allowed to read them in Kafka.
    AdminMethod {
        path: "/twinfeed.admin.v1.ConnectorService/TapConnector",
        needs: RequiredPermission::Role(Operate),
        changes: false,
    },
    // Opens connections with the node's secrets, as a new connector would.
    connector_change("/twinfeed.admin.v1.FeedService/ProbeFeed"),
    connector_change("/twinfeed.admin.v1.RecipeService/ProbeRecipe"),
    connector_change("/twinfeed.admin.v1.ConnectorService/CreateConnector"),
    connector_change("/twinfeed.admin.v1.ConnectorService/UpdateConnector"),
    connector_change("/twinfeed.admin.v1.ConnectorService/DeleteConnector"),
    connector_change("/twinfeed.admin.v1.ConnectorService/PauseConnector"),
    connector_change("/twinfeed.admin.v1.ConnectorService/ResumeConnector"),
    connector_change("/twinfeed.admin.v1.ConnectorService/StopConnector"),
    connector_change("/twinfeed.admin.v1.ConnectorService/RestartConnector"),
    connector_change("/twinfeed.admin.v1.ConnectorService/FailoverConnector"),
    connector_change("/twinfeed.admin.v1.ConnectorService/AlterConnectorOffsets"),
    connector_change("/twinfeed.admin.v1.CoverageService/BackfillConnector"),
    read_only("/twinfeed.admin.v1.MarketService/ListMarkets"),
    read_only("/twinfeed.admin.v1.MarketService/JudgePeriod"),
    connector_change("/twinfeed.admin.v1.MarketService/ApplyMarket"),
    connector_change("/twinfeed.admin.v1.MarketService/DeleteMarket"),
    read_only("/twinfeed.admin.v1.ClusterService/GetStatus"),
    read_only("/twinfeed.admin.v1.ClusterService/ListMembers"),
    read_only("/twinfeed.admin.v1.ClusterService/StreamEvents"),
    read_only("/twinfeed.admin.v1.ClusterService/GetServerInfo"),
    read_only("/twinfeed.admin.v1.ClusterService/ListPlugins"),
    read_only("/twinfeed.admin.v1.ClusterService/ListLoggers"),
    cluster_change("/twinfeed.admin.v1.ClusterService/SetLogLevel", Admin),
    cluster_change("/twinfeed.admin.v1.ClusterService/DrainNode", Operate),
    cluster_change("/twinfeed.admin.v1.ClusterService/UndrainNode", Operate),
    cluster_change("/twinfeed.admin.v1.ClusterService/RemoveNode", Admin),
    cluster_change("/twinfeed.admin.v1.ClusterService/LeadCluster", Operate),
    cluster_change("/twinfeed.admin.v1.ClusterService/UpgradeCluster", Admin),
    cluster_change("/twinfeed.admin.v1.MaintenanceService/RetireNode", Admin),
    // It changes nothing, but belongs in the audit log.
    cluster_change("/twinfeed.admin.v1.MaintenanceService/BackUpCluster", Admin),
    cluster_change("/twinfeed.admin.v1.MaintenanceService/RestoreCluster", Admin),
    read_only("/twinfeed.admin.v1.AccessService/WhoAmI"),
    AdminMethod {
        path: "/twinfeed.admin.v1.AccessService/ListTokens",
        needs: RequiredPermission::RoleForAll(Admin),
        changes: false,
    },
    cluster_change("/twinfeed.admin.v1.AccessService/CreateToken", Admin),
    cluster_change("/twinfeed.admin.v1.AccessService/RevokeToken", Admin),
    open("/grpc.health.v1.Health/Check"),
    open("/grpc.health.v1.Health/Watch"),
    read_only("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"),
    read_only("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo"),
    read_only("/metrics"),
    // From the Kafka Connect REST API. Its other endpoints map to the methods above.
    cluster_change("/admin/loggers", Admin),
];

/// Looks up a method by path. `None` means that it is not listed and must be denied.
pub fn method(path: &str) -> Option<&'static AdminMethod> {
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
                RequiredPermission::Nothing => assert!(method.path.starts_with("/grpc.health."), "{method:?}"),
                RequiredPermission::Role(role) | RequiredPermission::RoleForAll(role) => {
                    assert!(!method.changes || role >= Operate, "{method:?}");
                }
            }
        }
    }
}
