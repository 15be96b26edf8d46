//! Replays the fuzzing corpora: inputs that reached new code paths, and inputs that exposed bugs.

#[path = "../fuzz/targets.rs"]
mod targets;

use std::{fs, path::Path};

#[test]
fn nothing_that_fuzzing_has_found_breaks_anything() {
    let corpora = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpora");
    for (name, target) in targets::TARGETS {
        let files: Vec<_> = fs::read_dir(corpora.join(name)).unwrap_or_else(|e| panic!("{name}: {e}")).collect();
        assert!(files.len() >= 3, "{name} has {} files", files.len());
        for file in files {
            let path = file.expect("an entry").path();
            println!("{}", path.display());
            target(&fs::read(&path).expect("a file"));
        }
    }
}
