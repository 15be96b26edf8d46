//! The `twinfeed-faulty` binary: `twinfeed` with fault points and seeded bugs, for tests only. It reads the faults to
//! inject from its environment (`faults/armed.rs`), then runs like `twinfeed`. It is never part of a release.

#[path = "main.rs"]
mod ordinary;

use std::process::ExitCode;

use twinfeed_node::node;
use twinfeed_runtime::faults;

fn main() -> ExitCode {
    if let Err(error) = faults::arm() {
        node::print_error(&error);
        return ExitCode::from(twinfeed_settings::EXIT_CODE);
    }
    ordinary::main()
}
