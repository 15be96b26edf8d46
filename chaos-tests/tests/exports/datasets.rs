//! `twinfeed export --into` on recordings of past hours.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use serde_json::{Value, json};
use tempfile::TempDir;
use twinfeed_chaos::{
    broker::Broker,
    harness::{Origin, Process, SyntheticRecording, binary, wait_for},
    testing::unique,
};
use xxhash_rust::xxh3::xxh3_128;

use super::{
    readers::{expect_code, files, python, query, run, time},
    tampering,
};
use crate::providers::provider::now_ms;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
const NAME: &str = "../x='a\"";
const SYMBOLS: [&str; 3] = ["../x", "a=b", "it's"];
const TIMEOUT: Duration = Duration::from_secs(60);

/// A connector that has begun at 22:00 three days ago. Each symbol has a trade every minute.
struct Past {
    recording: SyntheticRecording,
    from_ms: u64,
    directory: TempDir,
}

impl Past {
    fn start() -> Self {
        Self::created_at(now_ms() / DAY_MS * DAY_MS - 2 * DAY_MS - 2 * HOUR_MS)
    }

    fn created_at(from_ms: u64) -> Self {
        let description =
            json!({"symbol_fields": ["/symbol"], "time_fields": ["/timestamp"], "archive_age_ms": 7 * DAY_MS});
        let recording =
            SyntheticRecording::create(Broker::shared().bootstrap(), &unique("past"), NAME, from_ms, description);
        Self {
            recording: recording.unwrap(),
            from_ms,
            directory: tempfile::Builder::new().prefix("it's [a]").tempdir().unwrap(),
        }
    }

    fn at_ms(&self, minute: u64) -> u64 {
        self.from_ms + minute * MINUTE_MS
    }

    /// Records the trades of some minutes, each with this many bytes that cannot be compressed.
    fn record(&mut self, minutes: impl IntoIterator<Item = u64>, padding: u64) {
        for at_ms in Vec::from_iter(minutes.into_iter().map(|minute| self.at_ms(minute))) {
            for symbol in SYMBOLS {
                let noise =
                    (0..padding / 16).map(|n| format!("{:x}", xxh3_128(format!("{symbol}{at_ms}-{n}").as_bytes())));
                let payload = trade(symbol, at_ms, &noise.collect::<String>());
                self.recording.add(Origin::Live, symbol, &payload, at_ms * 1_000 + 9_000).unwrap();
            }
        }
    }

    /// Writes a gap of one minute, and with `filled_minute` also the fill at that time.
    fn gap(&mut self, minute: u64, filled_minute: Option<u64>) {
        let (at_ms, filled_ms) = (self.at_ms(minute), filled_minute.map(|minute| self.at_ms(minute)));
        if let Some(filled_ms) = filled_ms {
            let fill = |recording: &mut SyntheticRecording| {
                SYMBOLS.iter().try_for_each(|symbol| {
                    recording.add(Origin::Filled, symbol, &trade(symbol, at_ms, ""), filled_ms * 1_000)
                })
            };
            self.recording.add_late((at_ms, at_ms + 1), fill).unwrap();
        }
        let (from_ms, to_ms, is_filled) = (at_ms - 5_000, at_ms + 5_000, filled_ms.is_some());
        let gap = json!({"from_ms": from_ms, "to_ms": to_ms, "cause": "not_subscribed", "filled": is_filled, "written": 3 * u64::from(is_filled)});
        self.recording.state(&format!("gap/{from_ms}-{to_ms}/not_subscribed"), &gap).unwrap();
    }

    fn checkpoint(&self, minute: u64) {
        self.recording.checkpoint(self.at_ms(minute), true).unwrap();
    }

    fn command(&self, flags: &str) -> Command {
        let mut command = Command::new(binary("twinfeed").unwrap());
        command.current_dir(self.directory.path()).args(["export", NAME, "--bootstrap", Broker::shared().bootstrap()]);
        command.args(["--cluster", &self.recording.cluster, "--wait", "0s"]).args(flags.split(' '));
        command
    }

    /// Returns the flags for the first three hours.
    fn flags(&self) -> String {
        format!("--into data --tables kraken-spot --to {}", time(self.at_ms(180)))
    }

    #[track_caller]
    fn export(&self, code: i32) -> String {
        expect_code(&mut self.command(&self.flags()), code)
    }

    fn verify(&self) -> (i32, String) {
        run(self.directory.path(), "twinfeed", "export --into data --verify")
    }

    fn market(&self) -> PathBuf {
        self.directory.path().join("data/market=..%2Fx%3D%27a%22")
    }

    fn parts(&self) -> Vec<PathBuf> {
        files(&self.market()).into_keys().filter(|path| path.extension().is_some_and(|it| it == "parquet")).collect()
    }

    /// Returns the number of trades in each hour.
    fn counts(&self) -> Value {
        query(&self.market(), "select count(*) from dated_trades group by date, hour order by date, hour")
    }
}

/// Returns a trade in Kraken's format. A float would change both its numbers.
fn trade(symbol: &str, at_ms: u64, padding: &str) -> String {
    let time = time(at_ms).replace('Z', "457Z");
    let numbers = r#""price":0.000000000123456789,"qty":123456789012.12345678"#;
    format!(
        r#"{{"symbol":"{symbol}","side":"s",{numbers},"trade_id":{at_ms},"timestamp":"{time}","padding":"{padding}"}}"#
    )
}

#[test]
fn a_dataset_has_each_row_once_with_every_digit_and_a_second_run_changes_nothing() {
    let mut past = Past::start();
    past.record(0..200, 0);
    past.checkpoint(200);
    let printed = past.export(0);
    let days =
        Vec::from_iter(printed.lines().filter_map(|line| Some(line.strip_prefix(NAME)?.split_once(": trades ")?.1)));
    assert_eq!(days, ["complete; 2 of 2 parts, 360 rows", "complete; 1 of 1 parts, 180 rows"], "{printed}");
    let written = files(past.directory.path());
    assert!(written.keys().all(|path| path.starts_with(past.market())), "{written:?}");
    past.export(0);
    let changed =
        Vec::from_iter(files(past.directory.path()).into_iter().filter(|(path, at)| written.get(path) != Some(at)));
    assert_eq!(changed, []);

    let first = query(&past.market(), "from trades where symbol = 'it''s' limit 1");
    let [at_us, received_us] = [457, 9_000].map(|us| (past.from_ms * 1_000 + us).to_string());
    let numbers = ["0.000000000123456789", "123456789012.123456780000000000"];
    assert_eq!(
        first,
        json!([["kraken", "it's", at_us, received_us, past.from_ms.to_string(), "sell", numbers[0], numbers[1]]])
    );
    assert_eq!(expect_code(python("dataset.py").arg("readers").arg(past.market()).arg(NAME), 0), "540\n");
    assert!(expect_code(&mut past.command(&(past.flags() + " --every 10m")), 2).contains("were made with --every 1h"));
    assert!(expect_code(&mut past.command(&(past.flags() + " --symbols a=b")), 2).contains("give the same flags"));
}

#[test]
fn a_part_gets_its_fill_and_a_late_message_and_is_kept_when_kafka_has_lost_it() {
    let mut past = Past::start();
    past.record((0..182).filter(|minute| *minute != 70), 0);
    past.gap(70, None);
    past.checkpoint(182);
    assert!(past.export(1).contains("trades INCOMPLETE (waiting may help); 2 of 2 parts"));
    assert_eq!((past.verify().0, past.counts()), (1, json!([["180"], ["177"], ["180"]])));

    // The venue sends a trade five minutes late, and the archive has the gap two hours later.
    past.recording.add(Origin::Live, "a=b", &trade("a=b", past.at_ms(178) + 1, ""), past.at_ms(183) * 1_000).unwrap();
    past.record(184..300, 0);
    past.gap(70, Some(300));
    past.checkpoint(301);
    let first = files(&past.market())[&past.parts()[0]];
    past.export(0);
    assert_eq!((past.verify().0, past.counts()), (0, json!([["180"], ["180"], ["181"]])));
    assert_eq!(files(&past.market())[&past.parts()[0]], first);

    // A damaged part is written again, unless Kafka has lost its records.
    let damage = |path: &PathBuf| fs::write(path, vec![0; fs::read(path).unwrap().len()]).unwrap();
    damage(&past.parts()[1]);
    let (code, printed) = past.verify();
    assert!(code == 1 && printed.contains("T230000Z.parquet has another checksum"), "{printed}");
    fs::remove_file(&past.parts()[1]).unwrap();
    past.export(0);
    assert_eq!(past.verify().0, 0);
    let (bootstrap, topic) = (Broker::shared().bootstrap(), &past.recording.cluster);
    (0..3).for_each(|partition| tampering::remove_share(bootstrap, topic, partition, 0.5));
    fs::remove_file(past.market().join("_progress.json")).unwrap();
    past.export(0);
    assert_eq!(past.counts(), json!([["180"], ["180"], ["181"]]));
    fs::remove_dir_all(past.parts()[1].parent().unwrap()).unwrap();
    assert!(past.export(1).contains("INCOMPLETE (waiting cannot help); 1 of 2 parts"));
    assert_eq!(past.parts().len(), 2);
}

#[test]
fn a_deleted_part_is_not_written_again_from_some_of_its_records() {
    let mut past = Past::start();
    past.record(0..200, 0);
    past.checkpoint(200);
    past.export(0);
    let (bootstrap, topic) = (Broker::shared().bootstrap(), &past.recording.cluster);
    (0..3).for_each(|partition| tampering::remove_share(bootstrap, topic, partition, 0.15));
    fs::remove_dir_all(past.parts()[0].parent().unwrap()).unwrap();
    let printed = past.export(1);
    assert!(printed.contains("T220000Z.parquet is missing") && printed.contains("waiting cannot help"), "{printed}");
    assert_eq!(past.counts(), json!([["180"], ["180"]]));
}

#[test]
fn a_full_disk_a_kill_and_a_second_run_leave_no_part_that_looks_finished() {
    let mut past = Past::start();
    past.record((0..200).filter(|minute| *minute != 70), 64);
    past.gap(70, None);
    past.checkpoint(200);
    past.export(1);
    past.gap(70, Some(200));
    past.checkpoint(201);
    let under = |script: &str| {
        let (export, mut shell) = (past.command(&past.flags()), Command::new("sh"));
        shell.args(["-c", script]).arg(export.get_program()).args(export.get_args()).current_dir(past.directory.path());
        shell
    };
    let before = files(&past.market());
    // A limit on the size of files fails a write as a full disk does.
    assert!(
        expect_code(&mut under("trap '' XFSZ; ulimit -f 2; exec \"$0\" \"$@\""), 2).contains("cannot write to data")
    );
    assert_eq!(files(&past.market()), before);

    // The export is killed at each of its renames in turn, and begins with the same files each time.
    let shell =
        |script: &str| expect_code(Command::new("sh").args(["-c", script]).current_dir(past.directory.path()), 0);
    shell("cp -a data saved");
    let mut kills = 0;
    // strace counts each system call by itself.
    for (call, number) in
        ["rename", "renameat", "renameat2"].into_iter().flat_map(|call| (1..=4).map(move |it| (call, it)))
    {
        shell("rm -r data && cp -a saved data");
        let kill = format!(
            "exec strace -f -o /dev/null -e 'trace=?{call}' -e 'inject=?{call}:signal=KILL:when={number}' \"$0\" \"$@\""
        );
        if under(&kill).stdout(Stdio::null()).stderr(Stdio::null()).status().unwrap().success() {
            continue;
        }
        kills += 1;
        let ((_, printed), counts) = (past.verify(), past.counts());
        assert!(!printed.contains("than its manifest says") && !printed.contains("no part of"), "{printed}");
        assert!(counts[1][0] == "180" || counts[1][0] == "177" && printed.contains("INCOMPLETE"), "{counts} {printed}");
        past.export(0);
        assert_eq!((past.verify().0, files(&past.market()).len()), (0, before.len()), "after kill {kills}");
    }
    assert_eq!(kills, 5, "two files get two names each, and then the progress is saved");

    let watch = format!("--into data --watch --from {}", time(now_ms() - 1));
    let watching = Process::start("watch", past.directory.path(), &mut past.command(&watch)).unwrap();
    let lock =
        || fs::read_to_string("/proc/locks").ok().filter(|locks| locks.contains(&format!(" {} ", watching.pid())));
    wait_for("the lock", TIMEOUT, lock).unwrap();
    assert!(past.export(2).contains("another export is writing"));
}

#[test]
fn the_export_warns_before_retention_removes_what_the_dataset_lacks() {
    let mut past = Past::start();
    past.record((0..200).filter(|minute| *minute != 70), 0);
    past.gap(70, None);
    past.checkpoint(200);
    let retain = |days: u64| {
        let retention = (days * DAY_MS).to_string();
        assert!(tampering::configure(
            Broker::shared().bootstrap(),
            &past.recording.cluster,
            &[("retention.ms", &retention)]
        ));
    };
    retain(7);
    assert!(!past.export(1).contains("warning"));
    retain(4);
    let warning = format!("about 4days, and the dataset is not finished from {} on", time(past.at_ms(60)));
    wait_for("the warning", TIMEOUT, || past.export(1).contains(&warning).then_some(())).unwrap();
}

#[test]
fn rows_go_to_standard_output_and_a_csv_file_is_explained() {
    let mut past = Past::start();
    past.record(0..20, 0);
    past.checkpoint(20);
    let output = past.command(&format!("--to {} -o -", time(past.at_ms(2)))).output().unwrap();
    let rows: Vec<Value> =
        str::from_utf8(&output.stdout).unwrap().lines().map(|it| serde_json::from_str(it).unwrap()).collect();
    assert_eq!((output.status.code(), rows.len(), files(past.directory.path()).len()), (Some(0), 6, 0));
    assert_eq!(rows[0]["event_time"], time(past.from_ms).replace('Z', "457Z"));
    assert!(expect_code(&mut past.command("-o day.csv"), 2).contains("COPY (FROM 'day.parquet') TO 'day.csv';"));
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn an_old_hour_is_read_with_its_fill_and_without_what_follows() {
    const PADDING: u64 = 50_000;
    let mut past = Past::start();
    let received_bytes = |past: &Past| {
        let export = past.command(&format!(
            "--from {} --to {} -o hour.parquet --force",
            time(past.at_ms(60)),
            time(past.at_ms(120))
        ));
        let mut traced = Command::new("strace");
        traced
            .args(["-f", "-s", "0", "-o", "calls", "-e", "trace=recvmsg,recvfrom"])
            .arg(export.get_program())
            .args(export.get_args());
        let printed = expect_code(traced.current_dir(past.directory.path()), 0);
        assert!(printed.contains("complete, 180 rows, of which 3 are filled"), "{printed}");
        let calls = fs::read_to_string(past.directory.path().join("calls")).unwrap();
        calls.lines().filter_map(|call| call.rsplit_once(" = ")?.1.parse::<u64>().ok()).sum::<u64>()
    };
    past.record((0..180).filter(|minute| *minute != 70), PADDING);
    past.gap(70, Some(180));
    past.checkpoint(181);
    let with_an_hour = received_bytes(&past);
    past.record(181..720, PADDING);
    past.gap(400, Some(720));
    past.checkpoint(721);
    let with_ten_hours = received_bytes(&past);
    // Release 0.3.0 does not say where its fills are.
    past.recording.checkpoint(past.at_ms(721), false).unwrap();
    let unlisted = received_bytes(&past);
    println!(
        "bytes with one later hour: {with_an_hour}; with ten: {with_ten_hours}; without a list of fills: {unlisted}"
    );
    // The client fetches ahead of a range's end, by a varying amount.
    assert!(with_ten_hours < with_an_hour + 2 * 180 * PADDING && unlisted > with_an_hour + 8 * 180 * PADDING);
}

#[test]
fn parts_that_wait_for_a_new_connector_are_reported_as_missing() {
    let past = Past::created_at(now_ms() - MINUTE_MS);
    let (began_ms, at_ms) = (past.at_ms(1) - 1_000, past.at_ms(1));
    let checkpoint = json!({"connector": NAME, "epoch": 1, "part": 1, "at_ms": at_ms, "clock_ahead_ms": 0, "records": 0, "gap_count": 0,
        "began_ms": began_ms, "complete": [[began_ms, at_ms]], "through_ms": at_ms, "start_offsets": {}, "end_offsets": {}});
    past.recording.state("checkpoint/1/1", &checkpoint).unwrap();
    let printed =
        expect_code(&mut past.command(&format!("--into data --every 10s --to {}", time(past.from_ms + 20_000))), 1);
    assert!(printed.contains("another export may help") && past.parts().is_empty(), "{printed}");
}

#[test]
fn the_time_before_the_first_subscription_is_excused_only_if_it_is_short() {
    for (first_minute, code) in [(4, 0), (6, 1), (130, 1)] {
        let mut past = Past::start();
        past.recording.began_ms = past.at_ms(first_minute);
        past.record(first_minute..180, 0);
        past.checkpoint(200);
        let printed = past.export(code);
        let mut days = printed.lines().filter(|line| line.contains(" parts, "));
        assert_eq!(days.next().unwrap().contains("INCOMPLETE (waiting cannot help)"), code == 1, "{printed}");
        assert_eq!(days.next().unwrap().contains("INCOMPLETE"), first_minute > 120, "{printed}");
    }
}
