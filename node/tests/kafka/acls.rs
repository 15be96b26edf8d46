//! Kafka with authentication and ACLs: every login mechanism, the minimal ACLs, and the error when one is missing.

use std::sync::LazyLock;

use twinfeed_chaos::broker::{
    Broker, BrokerOptions,
    acls::{Acl, Login, OPTIONAL_ACLS, Operation, PASSWORD, REQUIRED_ACLS, Resource, SecureAccess},
};
use twinfeed_node::{
    kafka::{Error, Options, Target},
    model::ids::ClusterId,
};

use crate::kafka::{
    single::{FencedProducer, TailReader},
    support::{STREAM, creation, ensure_topic, records, unique},
};

/// Locked because one test revokes ACLs that another needs.
pub(crate) static GUARDED: LazyLock<tokio::sync::Mutex<Broker>> = LazyLock::new(|| {
    let options = BrokerOptions { guarded: true, ..BrokerOptions::default() };
    tokio::sync::Mutex::new(Broker::start_own(&options).expect("a broker"))
});

fn options(guard: &SecureAccess, login: Login, password: &str) -> Options {
    let mut options = Options::new(ClusterId("test".to_owned()), guard.bootstrap(login));
    options.properties = guard.properties(login, password).into_iter().collect();
    options
}

/// Does everything that a takeover does: checks the topic, opens a producer, reads the tail and writes.
pub(crate) async fn take_over(options: &Options, topic: &str) -> Result<(), Error> {
    ensure_topic(options, topic, &creation(false)).await?;
    let target = Target::new(topic, STREAM);
    let id = unique("twinfeed.test.writer");
    let mut producer = FencedProducer::warm(options, &id, &target)?.open().await?;
    let reader = TailReader::warm(options, &target)?;
    producer.write(records(1, 0, 3)).await?;
    let tail = reader.read(&[(0, 0)]).await?;
    assert_eq!(tail.records.len() % 3, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_login_writes_with_the_minimal_acls_and_a_wrong_password_is_named() {
    let broker = GUARDED.lock().await;
    let guard = broker.guard().expect("the broker has authentication");
    guard.grant(REQUIRED_ACLS).expect("granted");
    guard.grant(OPTIONAL_ACLS).expect("granted");
    for login in [Login::Scram256, Login::Scram512, Login::Plain, Login::Token, Login::Certificate] {
        let options = options(guard, login, PASSWORD);
        let topic = unique("t-login");
        ensure_topic(&options, &topic, &creation(true)).await.unwrap_or_else(|e| panic!("{login:?}: {e}"));
        take_over(&options, &topic).await.unwrap_or_else(|e| panic!("{login:?}: {e}"));
    }
    for login in [Login::Scram512, Login::Plain, Login::Token] {
        let mut options = options(guard, login, "wrong-canary");
        options.topic_ms_max = 5_000;
        let refusal = take_over(&options, "t-login").await.expect_err("a wrong password").to_string();
        let named = if login == Login::Token { "no such client" } else { "uthentication" };
        assert!(refusal.contains("Kafka refuses the connection") && refusal.contains(named), "{refusal}");
        assert!(!refusal.contains("canary"), "{refusal}");
    }
    let mut strange = options(guard, Login::Scram512, PASSWORD);
    strange.properties.remove("ssl.ca.location");
    strange.topic_ms_max = 5_000;
    let refusal = take_over(&strange, "t-login").await.expect_err("an unknown CA").to_string();
    assert!(refusal.contains("certificate verify failed"), "{refusal}");
    guard.revoke(OPTIONAL_ACLS).expect("revoked");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_acls_are_minimal_and_the_error_names_the_missing_one() {
    let broker = GUARDED.lock().await;
    let guard = broker.guard().expect("the broker has authentication");
    guard.grant(REQUIRED_ACLS).expect("granted");
    let create = Acl { resource: Resource::Topic, prefix: "t", operation: Operation::Create };
    let options = options(guard, Login::Scram512, PASSWORD);
    let topic = unique("t-least");
    let refusal =
        ensure_topic(&options, &topic, &creation(true)).await.expect_err("no permission to create").to_string();
    assert!(refusal.contains("grant CREATE on the topic"), "{refusal}");
    guard.grant(&[create]).expect("granted");
    ensure_topic(&options, &topic, &creation(true)).await.expect("CREATE is granted");
    guard.revoke(&[create]).expect("revoked");
    take_over(&options, &topic).await.expect("nothing else is needed");
    for (right, named) in REQUIRED_ACLS.iter().zip([
        "grant READ on the topic",
        "grant WRITE on the topic",
        "grant WRITE on the transactional id, which begins with twinfeed.",
    ]) {
        guard.revoke(&[*right]).expect("revoked");
        let refusal = take_over(&options, &topic).await.expect_err(named).to_string();
        assert!(refusal.contains(named), "{refusal}");
        guard.grant(&[*right]).expect("granted");
        take_over(&options, &topic).await.expect("it is granted again");
    }
}
