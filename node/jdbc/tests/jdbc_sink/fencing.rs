//! Each record once: positions, crashes, and owners that are frozen or late.

use std::{
    io::{self, Read},
    net::{TcpListener, TcpStream},
    sync::Barrier,
    thread,
};

use tokio::sync::oneshot;
use twinfeed_connectors::{Advance, Position, SinkBatch, TaskError, TopicPartition};

use crate::jdbc_sink::site::*;

const COUNT: &str = "SELECT COUNT(*), COUNT(DISTINCT id) FROM t";

#[test]
fn a_task_that_is_killed_before_its_commit_leaves_neither_rows_nor_a_position() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT)");
        let mut first = site.writer(&[]);
        assert_eq!(first.position, None);
        first.write(&ids(0..100));
        first.put(&ids(100..200)).unwrap();
        drop(first);
        let mut second = site.try_writer(&[], "t", 2).unwrap();
        assert_eq!(second.position, Some(Position { next: 100, fingerprint: -7 }));
        second.write(&ids(100..200));
        assert_eq!(site.sql(COUNT), "200|200");
    }
}

#[test]
fn a_batch_that_was_not_committed_is_rolled_back_by_the_next() {
    for site in sites() {
        let mut writer = site.writer(CREATE);
        writer.put(&ids(0..5)).unwrap();
        writer.write(&[r#"{"id":0,"v":"new"}"#]);
        assert_eq!(site.sql(COUNT), "1|1");
    }
}

#[test]
fn an_earlier_owner_can_neither_write_nor_claim() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT)");
        // An earlier run on the same node has the same epoch.
        for (old_epoch, new_epoch) in [(1, 1), (2, 3)] {
            let mut old = site.try_writer(&[], "t", old_epoch).unwrap();
            old.check().unwrap();
            let mut new = site.try_writer(&[], "t", new_epoch).unwrap();
            // MariaDB's session has been ended.
            let variant = site.pick("Fenced", "Unavailable", "Fenced");
            assert_error(old.check(), variant, "");
            assert_error(old.put(&ids(0..1)), variant, "");
            new.write(&ids(new.next()..new.next() + 1));
        }
        let mut current = site.try_writer(&[], "t", 3).unwrap();
        assert_error(site.try_writer(&[], "t", 2), "Fenced", "epoch 3 has claimed t-0");
        current.write(&ids(2..3));
        assert_eq!(site.rows(), "0; 1; 2");
    }
}

#[test]
fn a_position_that_was_changed_in_the_database_stops_the_batch() {
    for site in sites() {
        site.sql("CREATE TABLE t (id INT)");
        for change in ["next_offset = 9", "owner = 9"] {
            let mut writer = site.writer(&[]);
            site.sql(&format!("UPDATE twinfeed_offsets SET {change}"));
            assert_error(writer.put(&ids(0..1)), "Fenced", "twinfeed_offsets");
            writer.commit().unwrap();
        }
        assert_eq!(site.rows(), "");
    }
}

#[test]
fn an_owner_that_is_frozen_before_its_commit_is_replaced_and_cannot_commit() {
    for site in servers() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY)");
        let mut old = site.writer(&[]);
        old.write(&ids(0..100));
        old.put(&ids(100..200)).unwrap();
        let mut new = site.try_writer(&[], "t", 2).unwrap();
        assert_eq!(new.next(), 100);
        new.write(&ids(100..200));
        assert_error(old.commit(), "Unavailable", "cannot commit");
        assert_eq!(site.sql(COUNT), "200|200");
    }
}

/// Relays one connection until the client has sent `bytes`. Then it hands over the server's side, which stays open.
fn relay(port: u16, bytes: u64) -> (u16, oneshot::Receiver<TcpStream>) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let own_port = listener.local_addr().unwrap().port();
    let (stall, stalled) = oneshot::channel();
    thread::spawn(move || {
        let client = listener.accept().unwrap().0;
        let mut server = TcpStream::connect(("127.0.0.1", port)).unwrap();
        let mut from = server.try_clone().unwrap();
        let mut to = client.try_clone().unwrap();
        thread::spawn(move || io::copy(&mut from, &mut to));
        io::copy(&mut client.take(bytes), &mut server).unwrap();
        stall.send(server)
    });
    (own_port, stalled)
}

#[test]
fn an_owner_that_is_frozen_inside_a_bulk_write_is_replaced() {
    for site in servers() {
        site.sql("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)");
        let url = site.database.as_ref().unwrap().jdbc_url();
        let port = url.rsplit([':', '/']).nth(1).unwrap();
        let (relay_port, stalled) = relay(port.parse().unwrap(), 100_000);
        let mut old = site.writer(&[("connection.url", &url.replace(port, &relay_port.to_string()))]);
        let messages: Vec<_> = (0..2000).map(|id| format!(r#"{{"id":{id},"v":"{}"}}"#, "x".repeat(200))).collect();
        let to = Position { next: 2000, fingerprint: 0 };
        let records = &old.records(&messages);
        let advances = &[Advance { partition: old.partition.clone(), from: None, to }];
        let _server_side = RUNTIME.block_on(async {
            tokio::select! {
                result = old.task.put(SinkBatch { records, advances, is_tolerant: true }) => panic!("{result:?}"),
                stream = stalled => stream.unwrap(),
            }
        });
        if site.kind == Kind::Postgres {
            let copying = "SELECT COUNT(*) FROM pg_stat_activity WHERE datname = current_database() AND state = 'active' \
                AND query LIKE 'COPY%' AND wait_event = 'ClientRead'";
            wait_until(|| site.sql(copying) == "1");
        }
        let mut new = site.try_writer(&[], "t", 2).unwrap();
        assert_eq!(new.position, None);
        new.write(&messages);
        assert_eq!(site.sql(COUNT), "2000|2000");
    }
}

#[test]
fn a_claim_leaves_other_partitions_and_connectors_alone() {
    for site in servers() {
        site.sql("CREATE TABLE t (id INT)");
        let table = ("table.name.format", "t");
        let others = [("sink", "t", 1), ("sink", "T", 0), ("Sink", "t", 0)].map(|(name, topic, partition)| {
            site.claim(&[table, ("name", name)], TopicPartition { topic: topic.into(), partition }, 1).unwrap()
        });
        let mut others = others.map(|mut other| other.put(&ids(0..1)).map(|_| other).unwrap());
        site.try_writer(&[], "t", 5).unwrap().write(&ids(0..1));
        others.iter_mut().for_each(|other| other.commit().unwrap());
        assert_eq!(site.sql(COUNT), "4|1");
    }
}

#[test]
fn one_batch_moves_the_positions_of_several_partitions_in_either_direction() {
    for site in sites() {
        let mut task = site.writer(&[]).task;
        let partitions =
            [("u", 1), ("t", 0), ("u", 0)].map(|(topic, partition)| TopicPartition { topic: topic.into(), partition });
        let at = |next| Position { next, fingerprint: i64::MIN };
        let advance = |index: usize, from, next| Advance { partition: partitions[index].clone(), from, to: at(next) };
        assert_eq!(RUNTIME.block_on(task.claim(&partitions)), Ok(vec![None; 3]));
        for advances in [vec![advance(0, None, 7), advance(1, None, 8)], vec![advance(1, Some(at(8)), 2)], Vec::new()] {
            RUNTIME.block_on(task.put(SinkBatch { records: &[], advances: &advances, is_tolerant: false })).unwrap();
            RUNTIME.block_on(task.commit()).unwrap();
        }
        assert_eq!(RUNTIME.block_on(task.claim(&partitions)), Ok(vec![Some(at(7)), Some(at(2)), None]));
        assert_eq!(RUNTIME.block_on(task.claim(&[])), Ok(Vec::new()));
    }
}

#[test]
fn tasks_that_start_together_create_and_extend_their_tables_once() {
    for site in servers() {
        let barrier = Barrier::new(4);
        let attempt = |partition| {
            let mut writer = site.claim(CREATE, TopicPartition { topic: "t".into(), partition }, 1)?;
            let messages = [format!(r#"{{"id":{partition}}}"#), format!(r#"{{"id":{partition},"v":"x"}}"#)];
            for message in &messages[writer.next() as usize..] {
                assert_eq!(writer.put(&[message])?, []);
                writer.commit()?;
            }
            Ok::<_, TaskError>(())
        };
        // MySQL can end concurrent definitions of one table with a deadlock. A node then opens the task again.
        let run = |partition| {
            barrier.wait();
            let mut results = (0..5).map(|_| attempt(partition));
            let result =
                results.find(|it| !matches!(it, Err(TaskError::Unavailable(why)) if why.contains("error 1213")));
            result.expect("every attempt has ended in a deadlock")
        };
        thread::scope(|scope| {
            [0, 1, 2, 3].map(|it| scope.spawn(move || run(it))).map(|it| it.join().unwrap().unwrap())
        });
        assert_eq!(site.sql(COUNT), "8|4");
    }
}
