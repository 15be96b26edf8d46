//! The file source.

use std::fs;

use serde_json::json;
use twinfeed_connectors::SourceOffset;

use crate::site::{FILE, Site, assert_blocked};

#[tokio::test]
async fn the_position_counts_bytes_across_a_restart() {
    let site = Site::new();
    let mut reader = site.reader(&[("batch.size", "1")]);
    assert!(reader.drain().await.is_empty());
    assert!(reader.last.remark.as_ref().unwrap().contains("to be created"));
    site.write(FILE, "äöü€€\nzwei\n");
    assert_eq!(reader.step().await, ["äöü€€"]);
    assert_eq!((&reader.offsets[0].offset["position"], reader.last.lag), (&json!(13), Some(5)));
    reader.task = None;
    assert_eq!(reader.drain().await, ["zwei"]);
}

#[tokio::test]
async fn lines_are_the_same_wherever_a_write_ends() {
    let content = "\u{feff}a\r\n\r\nb\rc\0\n\n€\r\r\nrest".as_bytes();
    for cut in 0..content.len() {
        let site = Site::new();
        let mut reader = site.reader(&[]);
        site.write(FILE, &content[..cut]);
        let mut lines = reader.drain().await;
        reader.task = None;
        site.append(FILE, &content[cut..]);
        lines.extend(reader.drain().await);
        assert_eq!(lines, ["a", "", "b", "c\0", "", "€", ""], "{cut}");
    }
}

#[tokio::test]
async fn invalid_and_overlong_lines_are_reported_once() {
    let site = Site::new();
    let mut reader = site.reader(&[]);
    site.write(FILE, [b"caf\xE9\n".as_slice(), &vec![b'x'; 8 << 20], b"\n", &vec![b'y'; 9 << 20]].concat());
    let lines = reader.drain().await;
    assert_eq!((lines.len(), lines[1].len()), (3, 8 << 20));
    assert!(lines[0].ends_with("not valid UTF-8") && lines[2].contains("is longer than"));
    reader.task = None;
    site.append(FILE, "yy\nnext\n");
    assert_eq!(reader.drain().await, ["next"]);
    site.write(FILE, b"\xFF\xFEa\0\n\0");
    assert_blocked(site.reader(&[]).poll().await, "UTF-16");
}

#[tokio::test]
async fn rotated_files_are_finished_in_order() {
    for is_down in [false, true] {
        let site = Site::new();
        site.write("a.log.1", "before the first start\n");
        site.write(FILE, "1\n");
        let mut reader = site.reader(&[]);
        assert_eq!(reader.drain().await, ["1"]);
        reader.task.take_if(|_| is_down);
        for content in ["2\nunfinished", "3\n", "4\n"] {
            site.append(FILE, content);
            site.rotate(false);
        }
        site.write("a-2.log", "another process\n");
        site.append(FILE, "5\n");
        assert_eq!(reader.drain().await, ["2", "unfinished", "3", "4", "5"]);
    }
}

#[tokio::test]
async fn late_writes_to_a_renamed_file_are_read() {
    for (wait_ms, new_content) in [("3600000", "new\n"), ("0", "")] {
        let site = Site::new();
        site.write(FILE, "1\n");
        let mut reader = site.reader(&[("twinfeed.rotation.wait.ms", wait_ms)]);
        reader.drain().await;
        site.rotate(false);
        site.append(FILE, new_content);
        assert!(reader.drain().await.is_empty());
        site.append("a.log.1", "late\n");
        assert_eq!(reader.drain().await, ["late"]);
    }
}

#[tokio::test]
async fn a_recreated_file_is_read_from_its_start_unless_it_continues_the_old() {
    let cases = [(false, "new\n", vec!["2", "new"]), (true, "new\n", vec!["new"]), (true, "1\n2\n3\n", vec!["2", "3"])];
    for (is_down, content, expected) in cases {
        let site = Site::new();
        site.write(FILE, "1\n");
        let mut reader = site.reader(&[]);
        reader.drain().await;
        reader.task.take_if(|_| is_down);
        site.append(FILE, "2\n");
        fs::remove_file(site.path(FILE)).unwrap();
        site.write(FILE, content);
        assert_eq!(reader.drain().await, expected);
        assert_eq!(reader.notices.contains("are lost"), expected == ["new"]);
    }
}

#[tokio::test]
async fn a_truncated_file_is_read_from_its_start_even_if_it_has_regrown() {
    for content in ["new\n", "a longer new line\n", "\0\0\0\0\0\0\0\0\0after a hole\n"] {
        let site = Site::new();
        site.write(FILE, "old line\n");
        let mut reader = site.reader(&[]);
        reader.drain().await;
        site.write(FILE, content);
        assert_eq!(reader.drain().await, [content.trim_matches(['\0', '\n'])]);
        assert!(reader.notices.contains("after byte 9 of its old content are lost"));
    }
}

#[tokio::test]
async fn an_operator_may_set_only_a_position() {
    let site = Site::new();
    site.write(FILE, "1\n2\n3\n");
    let mut reader = site.reader(&[]);
    let object = |value: serde_json::Value| value.as_object().unwrap().clone();
    let partition = object(json!({"filename": site.path(FILE)}));
    for invalid in [json!({}), json!({"position": -1}), json!({"position": "2"}), json!({"position": 2, "x": 1})] {
        assert!(reader.source.check_offset(&partition, Some(&object(invalid))).is_err());
    }
    reader.offsets = vec![SourceOffset { partition, offset: object(json!({"position": 4})) }];
    assert_eq!(reader.drain().await, ["3"]);
    reader.task = None;
    reader.offsets[0].offset["position"] = json!(2);
    assert_eq!(reader.drain().await, ["2", "3"]);
}

#[tokio::test]
async fn a_position_from_kafka_connect_continues_at_a_whole_line_with_a_notice() {
    for (text, position, lines, notice) in [
        ("äöü€€\nzwei\ndrei\n", 11, &["drei"][..], "continues at byte 18"),
        ("äöü€€\nzwei\ndrei\n", 6, &["zwei", "drei"], "continues at byte 13"),
        ("ä\nb\n", 2, &["b"], "continues at byte 3"),
        ("😀😀\r\nb\r\nc\r\n", 6, &["b", "c"], "continues at byte 10"),
        ("ää\nb\nc\n", 5, &["b", "c"], "is read as bytes"),
        ("abc\nd\n", 2, &["d"], "inside a line"),
    ] {
        let site = Site::new();
        site.write(FILE, text);
        let mut reader = site.reader(&[]);
        let [partition, offset] = [json!({"filename": site.path(FILE)}), json!({"position": position})]
            .map(|value| value.as_object().unwrap().clone());
        reader.offsets = vec![SourceOffset { partition, offset }];
        assert_eq!(reader.drain().await, lines, "{text} {position}");
        assert!(reader.notices.contains(notice), "{}", reader.notices);
    }
}

#[tokio::test]
async fn a_stored_offset_keeps_its_meaning() {
    let site = Site::new();
    site.write(FILE, "abcdef\n");
    let mut reader = site.reader(&[]);
    reader.drain().await;
    let hash = xxhash_rust::xxh3::xxh3_64(b"abcdef\n");
    let offset = json!({
        "position": 7, "inode": 1, "created_us": 2, "fingerprint": format!("7:{hash:016x}:{hash:016x}"),
        "skip": "line", "truncated_inode": 3, "seen_us": 2, "seen_inodes": "1,4",
    });
    reader.offsets[0].offset = offset.as_object().unwrap().clone();
    reader.task = None;
    site.append(FILE, "skipped\nnext\n");
    assert_eq!(reader.drain().await, ["next"]);
}
