//! Routing: maps a path to a resource and its methods. Pure.

use axum::http::Method;
use percent_encoding::percent_decode_str;

/// A REST resource. Names are percent-decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ConnectResource {
    Root,
    Health,
    Contract,
    Connectors,
    Connector(String),
    Config(String),
    Status(String),
    Tasks(String),
    TaskStatus(String, u32),
    TaskRestart(String, u32),
    Pause(String),
    Resume(String),
    Stop(String),
    Restart(String),
    Topics(String),
    TopicsReset,
    Offsets(String),
    Plugins,
    PluginConfig(String),
    PluginValidation(String),
    Loggers,
    Logger(String),
}

impl ConnectResource {
    /// Returns `None` for a path that Connect does not serve either. A trailing slash is ignored.
    pub(super) fn find(path: &str) -> Option<Self> {
        let path = path.strip_suffix('/').unwrap_or(path);
        let decoded = path.split('/').skip(1).map(|part| percent_decode_str(part).decode_utf8().ok());
        let parts: Vec<_> = decoded.collect::<Option<_>>()?;
        let parts: Vec<&str> = parts.iter().map(AsRef::as_ref).collect();
        Some(match parts.as_slice() {
            [] => Self::Root,
            ["health"] => Self::Health,
            ["openapi.json"] => Self::Contract,
            ["connectors"] => Self::Connectors,
            ["connectors", name, rest @ ..] => Self::of_connector((*name).to_owned(), rest)?,
            ["connector-plugins"] => Self::Plugins,
            ["connector-plugins", plugin, "config"] => Self::PluginConfig((*plugin).to_owned()),
            ["connector-plugins", plugin, "config", "validate"] => Self::PluginValidation((*plugin).to_owned()),
            ["admin", "loggers"] => Self::Loggers,
            ["admin", "loggers", name] => Self::Logger((*name).to_owned()),
            _ => return None,
        })
    }

    fn of_connector(name: String, rest: &[&str]) -> Option<Self> {
        Some(match rest {
            [] => Self::Connector(name),
            ["config"] => Self::Config(name),
            ["status"] => Self::Status(name),
            ["tasks"] => Self::Tasks(name),
            ["tasks", task, "status"] => Self::TaskStatus(name, task.parse().ok()?),
            ["tasks", task, "restart"] => Self::TaskRestart(name, task.parse().ok()?),
            ["pause"] => Self::Pause(name),
            ["resume"] => Self::Resume(name),
            ["stop"] => Self::Stop(name),
            ["restart"] => Self::Restart(name),
            ["topics"] => Self::Topics(name),
            ["topics", "reset"] => Self::TopicsReset,
            ["offsets"] => Self::Offsets(name),
            _ => return None,
        })
    }

    /// Returns the allowed methods, apart from OPTIONS and HEAD, which is allowed wherever GET is.
    pub(super) fn methods(&self) -> &'static [&'static str] {
        match self {
            Self::Root | Self::Health | Self::Status(_) | Self::Tasks(_) | Self::TaskStatus(..) | Self::Topics(_) => {
                &["GET"]
            }
            Self::Contract | Self::Plugins | Self::PluginConfig(_) | Self::Loggers => &["GET"],
            Self::Connectors => &["GET", "POST"],
            Self::Connector(_) => &["GET", "DELETE"],
            Self::Config(_) => &["GET", "PUT", "PATCH"],
            Self::Offsets(_) => &["GET", "PATCH", "DELETE"],
            Self::Logger(_) => &["GET", "PUT"],
            Self::Pause(_) | Self::Resume(_) | Self::Stop(_) | Self::TopicsReset | Self::PluginValidation(_) => {
                &["PUT"]
            }
            Self::Restart(_) | Self::TaskRestart(..) => &["POST"],
        }
    }

    /// Returns the admin API method that requires the same permission.
    pub(super) fn admin_method(&self, method: &Method) -> &'static str {
        let looks = method == Method::GET;
        match self {
            Self::Health => "/grpc.health.v1.Health/Check",
            Self::Root
            | Self::Contract
            | Self::Plugins
            | Self::PluginConfig(_)
            | Self::PluginValidation(_)
            | Self::Loggers => "/twinfeed.admin.v1.ClusterService/GetServerInfo",
            Self::Logger(_) if looks => "/twinfeed.admin.v1.ClusterService/GetServerInfo",
            Self::Logger(_) => "/admin/loggers",
            Self::Connectors if looks => "/twinfeed.admin.v1.ConnectorService/ListConnectors",
            Self::Connectors => "/twinfeed.admin.v1.ConnectorService/CreateConnector",
            Self::Connector(_) | Self::Config(_) | Self::Offsets(_) if looks => {
                "/twinfeed.admin.v1.ConnectorService/GetConnector"
            }
            Self::Status(_) | Self::Tasks(_) | Self::TaskStatus(..) | Self::Topics(_) => {
                "/twinfeed.admin.v1.ConnectorService/GetConnector"
            }
            Self::Connector(_) => "/twinfeed.admin.v1.ConnectorService/DeleteConnector",
            Self::Config(_) | Self::Offsets(_) | Self::TopicsReset => {
                "/twinfeed.admin.v1.ConnectorService/UpdateConnector"
            }
            Self::Pause(_) => "/twinfeed.admin.v1.ConnectorService/PauseConnector",
            Self::Resume(_) => "/twinfeed.admin.v1.ConnectorService/ResumeConnector",
            Self::Stop(_) => "/twinfeed.admin.v1.ConnectorService/StopConnector",
            Self::Restart(_) | Self::TaskRestart(..) => "/twinfeed.admin.v1.ConnectorService/RestartConnector",
        }
    }

    /// Returns the value of the `Allow` header, in Connect's order.
    pub(super) fn allow(&self) -> String {
        let mut all = vec!["HEAD", "DELETE", "POST", "GET", "OPTIONS", "PUT", "PATCH"];
        all.retain(|method| match *method {
            "OPTIONS" => true,
            "HEAD" => self.methods().contains(&"GET"),
            _ => self.methods().contains(method),
        });
        all.join(", ")
    }

    /// Whether a request with this method has a body.
    pub(super) fn has_body(&self, method: &Method) -> bool {
        match self {
            Self::Connectors | Self::Config(_) | Self::Offsets(_) | Self::PluginValidation(_) | Self::Logger(_) => {
                matches!(method.as_str(), "POST" | "PUT" | "PATCH")
            }
            _ => false,
        }
    }
}

/// Whether this is one of the two internal requests that Connect accepts only from its own workers.
pub(super) fn is_between_workers(method: &Method, path: &str) -> bool {
    let rest = path.strip_prefix("/connectors/").and_then(|rest| rest.split_once('/'));
    matches!((method.as_str(), rest), ("PUT", Some((_, "fence"))) | ("POST", Some((_, "tasks"))))
}

/// One path of each resource.
#[cfg(test)]
pub(super) const PATHS: [&str; 22] = [
    "/",
    "/health",
    "/openapi.json",
    "/connectors",
    "/connectors/c",
    "/connectors/c/config",
    "/connectors/c/status",
    "/connectors/c/tasks",
    "/connectors/c/tasks/0/status",
    "/connectors/c/tasks/0/restart",
    "/connectors/c/pause",
    "/connectors/c/resume",
    "/connectors/c/stop",
    "/connectors/c/restart",
    "/connectors/c/topics",
    "/connectors/c/topics/reset",
    "/connectors/c/offsets",
    "/connector-plugins",
    "/connector-plugins/p/config",
    "/connector-plugins/p/config/validate",
    "/admin/loggers",
    "/admin/loggers/l",
];

#[cfg(test)]
mod tests {
    use twinfeed_cluster::access::{RequiredPermission, method};

    use super::*;

    #[test]
    fn names_are_decoded_and_a_trailing_slash_is_ignored() {
        for (path, named) in [
            ("/", Some(ConnectResource::Root)),
            ("", Some(ConnectResource::Root)),
            ("/connectors/", Some(ConnectResource::Connectors)),
            ("/connectors/sp%20ace/status", Some(ConnectResource::Status("sp ace".to_owned()))),
            ("/connectors/a%2Fb", Some(ConnectResource::Connector("a/b".to_owned()))),
            ("/connectors/c/tasks/0/restart", Some(ConnectResource::TaskRestart("c".to_owned(), 0))),
            ("/connectors/c/tasks/x/status", None),
            ("/connectors/c/tasks-config", None),
            ("/connectors/%ff", None),
            ("//", None),
            ("/nosuch", None),
        ] {
            assert_eq!(ConnectResource::find(path), named, "{path}");
        }
    }

    /// A read-only caller cannot make changes through the REST API either.
    #[test]
    fn every_request_needs_the_same_permission_as_in_the_admin_api() {
        for path in PATHS {
            let resource = ConnectResource::find(path).expect("a resource");
            for name in resource.methods() {
                let asked = method(resource.admin_method(&name.parse().expect("a method"))).expect("in the table");
                let changes = *name != "GET" && !path.ends_with("/validate");
                assert_eq!(asked.changes, changes, "{name} {path} does {asked:?}");
                assert_eq!(asked.needs == RequiredPermission::Nothing, path == "/health", "{name} {path}");
            }
        }
    }

    #[test]
    fn the_allow_header_lists_the_methods() {
        assert_eq!(ConnectResource::Connectors.allow(), "HEAD, POST, GET, OPTIONS");
        assert_eq!(ConnectResource::Pause(String::new()).allow(), "OPTIONS, PUT");
    }
}
