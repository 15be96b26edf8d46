//! A node's address leads to another node for a while, as a name in a DNS cache does after Kubernetes has reused an IP address.

use futures_util::StreamExt as _;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    sync::watch,
    time::timeout,
};
use tokio_stream::wrappers::TcpListenerStream;

use super::support::{NodeSetup, TIMEOUT, await_members, node_setups, start_all};

/// A forwarder that acts like a DNS name: a new target applies only to new connections.
struct Name {
    runtime: Runtime,
    own_address: String,
    /// The target, and the number of connections that it has accepted.
    target: watch::Sender<(String, usize)>,
}

impl Name {
    /// Makes the node advertise a name that leads to it.
    fn of(setup: &mut NodeSetup) -> Self {
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let advertised = listener.local_addr().unwrap().to_string();
        let own_address = std::mem::replace(&mut setup.options.internal_address, advertised);
        let target = watch::Sender::new((own_address.clone(), 0));
        let current = target.clone();
        runtime.spawn(TcpListenerStream::new(listener).for_each_concurrent(None, move |client| {
            let (mut client, current) = (client.unwrap(), current.clone());
            async move {
                let address = current.borrow().0.clone();
                let Ok(mut server) = TcpStream::connect(address).await else { return };
                client.set_nodelay(true).and(server.set_nodelay(true)).unwrap();
                current.send_modify(|(_, connections)| *connections += 1);
                drop(copy_bidirectional(&mut client, &mut server).await);
            }
        }));
        Self { runtime, own_address, target }
    }

    fn point_to(&self, other: &NodeSetup) {
        self.target.send_replace((other.options.internal_address.clone(), 0));
    }

    fn correct_after(&self, connections: usize) {
        let mut target = self.target.subscribe();
        let misled = async { timeout(TIMEOUT, target.wait_for(|(_, count)| *count >= connections)).await.is_ok() };
        assert!(self.runtime.block_on(misled), "too few connections have reached the wrong node");
        self.target.send_replace((self.own_address.clone(), 0));
    }
}

/// Configures three nodes, the last of which advertises the name.
fn three_nodes(root: &tempfile::TempDir) -> ([NodeSetup; 3], Name) {
    let mut setups = ["n1", "n2", "n3"].map(|name| NodeSetup::new(root, name));
    let name = Name::of(&mut setups[2]);
    let members: Vec<_> = setups.iter().map(NodeSetup::member).collect();
    for setup in &mut setups {
        setup.options.initial_members.clone_from(&members);
    }
    (setups, name)
}

#[test]
fn a_cluster_forms_after_a_name_has_led_to_another_initial_member() {
    let root = tempfile::tempdir().unwrap();
    let (setups, name) = three_nodes(&root);
    name.point_to(&setups[1]);
    let nodes = setups.each_ref().map(NodeSetup::start);
    name.correct_after(2);
    await_members(&nodes, 3);
}

#[test]
fn a_restarted_node_catches_up_after_its_name_has_led_to_its_namesake_in_another_cluster() {
    let (root, other_root) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let other = node_setups(&other_root, &["n3"]);
    let _other_cluster = start_all(&other);
    let (setups, name) = three_nodes(&root);
    let mut nodes = start_all(&setups);
    name.point_to(&other[0]);
    nodes.pop().unwrap().kill();
    name.correct_after(2);

    nodes[0].create("c");
    setups[2].start().await_state("the node has caught up", |state| state.connectors().contains_key("c"));
}

#[test]
fn a_node_joins_after_its_name_has_led_to_a_member() {
    let root = tempfile::tempdir().unwrap();
    let setups = node_setups(&root, &["n1"]);
    let mut nodes = start_all(&setups);
    let mut joining = NodeSetup::new(&root, "n2");
    joining.options.initial_members = vec![setups[0].member()];
    let name = Name::of(&mut joining);
    name.point_to(&setups[0]);
    nodes.push(joining.start());
    name.correct_after(1);
    await_members(&nodes, 2);
}
