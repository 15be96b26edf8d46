//! Decides whether a node without data bootstraps the cluster, joins it, or waits. Pure; `driver` does the IO.
//!
//! One member list can never produce two clusters: only the first name may bootstrap, and only while every listed
//! member is known to have no data. A node that sees an existing cluster joins it.

use std::collections::BTreeMap;

use twinfeed_model::{
    ids::{ClusterId, NodeId},
    version::SupportedVersions,
};

/// A member's response to a hello request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Greeting {
    pub(super) node_id: NodeId,
    pub(super) name: String,
    /// Empty if the member has no data.
    pub(super) cluster_id: ClusterId,
    pub(super) member_list: String,
    pub(super) versions: SupportedVersions,
}

/// Why a listed member has not answered, as `address: cause`.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub(super) struct NoGreeting(pub(super) String);

/// The next step of a node without data.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FirstStep {
    /// Bootstrap: only this node may generate the cluster id.
    Found,
    Join(ClusterId),
    /// Retry later; the text is for the log.
    Wait(String),
}

/// Decides for node `me`. `others` holds the response of every other listed member by its listed name, or why there was
/// none. `member_list` is this node's own list, and `versions` the cluster versions that its binary supports.
pub(super) fn first_step(
    me: &str,
    member_list: &str,
    versions: SupportedVersions,
    others: &BTreeMap<String, Result<Greeting, NoGreeting>>,
) -> FirstStep {
    let greetings = || others.values().flatten();
    let mut clusters: Vec<_> = greetings().map(|g| &g.cluster_id).filter(|id| !id.0.is_empty()).collect();
    clusters.sort();
    clusters.dedup();
    match clusters.as_slice() {
        [] => {}
        [cluster] => return FirstStep::Join((*cluster).clone()),
        [one, other, ..] => {
            let text = format!("the listed members belong to different clusters ({one} and {other}): correct the list");
            return FirstStep::Wait(text);
        }
    }
    let listed = member_list.is_empty() || member_list.split(',').any(|m| m.split('=').next() == Some(me));
    if !listed {
        return FirstStep::Wait(
            "no listed member belongs to a cluster yet, and this node is not one of them".to_owned(),
        );
    }
    let missing: Vec<_> =
        others.iter().filter_map(|(name, g)| Some(format!("{name} ({})", g.as_ref().err()?))).collect();
    if !missing.is_empty() {
        return FirstStep::Wait(format!("waiting for the other initial members: {}", missing.join(", ")));
    }
    for (name, greeting) in others.iter().filter_map(|(name, g)| Some((name, g.as_ref().ok()?))) {
        if greeting.name != *name {
            return FirstStep::Wait(format!("the address of `{name}` leads to `{}`: correct the list", greeting.name));
        }
        if greeting.member_list != member_list {
            let theirs = &greeting.member_list;
            return FirstStep::Wait(format!("`{name}` lists other initial members ({theirs}): make the lists equal"));
        }
        // The node that proposes the first entry sets the initial cluster version.
        if greeting.versions != versions {
            return FirstStep::Wait(format!(
                "`{name}` supports cluster {}, but this node supports {versions}: bootstrap a cluster with nodes of the same release",
                greeting.versions
            ));
        }
    }
    match others.keys().next() {
        Some(first) if first.as_str() < me => {
            FirstStep::Wait(format!("waiting for `{first}` to bootstrap the cluster"))
        }
        _ => FirstStep::Found,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = "a=1,b=2,c=3";
    const VERSIONS: SupportedVersions = SupportedVersions { min: 1, max: 2 };

    fn greeting(name: &str, cluster: &str) -> Result<Greeting, NoGreeting> {
        let name = name.to_owned();
        let cluster_id = ClusterId(cluster.to_owned());
        Ok(Greeting { node_id: 1, name, cluster_id, member_list: LIST.to_owned(), versions: VERSIONS })
    }

    fn refused() -> Result<Greeting, NoGreeting> {
        Err(NoGreeting("3: connection refused".to_owned()))
    }

    fn step(me: &str, others: [(&str, Result<Greeting, NoGreeting>); 2]) -> FirstStep {
        first_step(me, LIST, VERSIONS, &others.into_iter().map(|(name, g)| (name.to_owned(), g)).collect())
    }

    fn waits_for(step: &FirstStep, part: &str) -> bool {
        matches!(step, FirstStep::Wait(text) if text.contains(part))
    }

    #[test]
    fn only_the_first_name_bootstraps_and_only_when_all_others_have_no_data() {
        assert_eq!(step("a", [("b", greeting("b", "")), ("c", greeting("c", ""))]), FirstStep::Found);
        assert!(waits_for(&step("b", [("a", greeting("a", "")), ("c", greeting("c", ""))]), "`a` to bootstrap"));
        assert!(waits_for(
            &step("a", [("b", greeting("b", "")), ("c", refused())]),
            "members: c (3: connection refused)"
        ));
    }

    #[test]
    fn any_member_of_a_cluster_is_joined_even_when_others_are_silent() {
        let joins = FirstStep::Join(ClusterId("x".to_owned()));
        assert_eq!(step("a", [("b", refused()), ("c", greeting("c", "x"))]), joins);
        assert_eq!(step("d", [("b", refused()), ("c", greeting("c", "x"))]), joins);
        let torn = step("a", [("b", greeting("b", "x")), ("c", greeting("c", "y"))]);
        assert!(waits_for(&torn, "different clusters"));
    }

    #[test]
    fn a_wrong_list_or_address_prevents_bootstrap() {
        let other_list = Greeting { member_list: "a=1,b=2".to_owned(), ..greeting("c", "").expect("a greeting") };
        assert!(waits_for(&step("a", [("b", greeting("b", "")), ("c", Ok(other_list))]), "lists other"));
        assert!(waits_for(&step("a", [("b", greeting("b", "")), ("c", greeting("z", ""))]), "leads to `z`"));
        assert!(waits_for(&step("d", [("b", greeting("b", "")), ("c", greeting("c", ""))]), "not one of them"));
    }

    #[test]
    fn nodes_of_different_releases_can_join_but_not_bootstrap_together() {
        let newer = |cluster| Greeting {
            versions: SupportedVersions { min: 1, max: 3 },
            ..greeting("b", cluster).expect("a greeting")
        };
        let founds = step("a", [("b", Ok(newer(""))), ("c", greeting("c", ""))]);
        assert!(waits_for(&founds, "`b` supports cluster versions 1 to 3, but this node supports versions 1 to 2"));
        let joins = step("a", [("b", Ok(newer("x"))), ("c", refused())]);
        assert_eq!(joins, FirstStep::Join(ClusterId("x".to_owned())), "the leader checks the version");
    }

    #[test]
    fn an_empty_list_is_a_cluster_of_one() {
        assert_eq!(first_step("a", "", VERSIONS, &BTreeMap::new()), FirstStep::Found);
    }
}
