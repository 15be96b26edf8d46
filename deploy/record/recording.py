"""Records a feed into a dataset on one machine, with Apache Kafka, a node and `twinfeed export`. Ctrl-C stops them all. Started
again with the same directory, it continues, and fills the gap where the feed has an archive."""

import argparse
import base64
import contextlib
import fcntl
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import time
import urllib.parse
import uuid
from pathlib import Path
from typing import Any

from services import POLL_S, Failure, Service, is_free, is_listening
from settings import Ports, kafka_properties, node_toml

TEST_MARKET = "test-market"
DEFAULT_PORT = 8083
STATE = Path("recording.json")
CANDLES = (
    "SELECT symbol, make_timestamp(timestamp // 60000000 * 60000000) AS minute, min(price) AS low, max(price) AS high, "
    "sum(amount) AS volume FROM trades GROUP BY ALL ORDER BY ALL"
)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./dev record", description=__doc__)
    source = "a recipe such as kraken-spot, a definition's file, or a feed's URL; by default what the directory records, or the test market"
    parser.add_argument("source", metavar="SOURCE", nargs="?", help=source)
    parser.add_argument("--dir", type=Path, default=Path("recording"), help="where everything is kept (default: recording)")
    parser.add_argument("--port", type=int, help=f"the status page's port; the next six are used too (default: {DEFAULT_PORT})")
    parser.add_argument("--every", metavar="DURATION", help="the length of a part (default: 1m for the test market, and otherwise 10m)")
    parser.add_argument("--symbols", metavar="LIST", help="with a recipe: only these symbols, separated by commas")
    parser.add_argument("--subscribe", metavar="MESSAGE", help="with a URL: the subscription message")
    parser.add_argument("--set", metavar="KEY=VALUE", action="append", default=[], help="with a recipe or a URL: any other key")
    parser.add_argument("--programs", metavar="DIR", type=Path, required=True, help="where twinfeed and wsctl are (default: this build)")
    parser.add_argument("--jars", type=Path, required=True, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    is_url = "://" in (arguments.source or "")
    is_file = not is_url and arguments.source is not None and Path(arguments.source).is_file()
    if arguments.subscribe and not is_url or arguments.symbols and (is_url or is_file) or arguments.set and is_file:
        parser.error("--subscribe needs a URL, --symbols a recipe, and --set either of them")
    if any("=" not in pair for pair in arguments.set):
        parser.error("--set takes KEY=VALUE")
    if arguments.port is not None and not 0 < arguments.port <= 65536 - len(Ports._fields):
        parser.error("--port must be between 1 and 65529")
    if arguments.source and not is_url and not is_file and "/" in arguments.source:
        parser.error(f"there is no file {arguments.source}")
    arguments.file = Path(arguments.source).resolve() if is_file else None
    arguments.programs, arguments.jars = arguments.programs.resolve(), arguments.jars.resolve()
    return arguments


class Recording:
    """Runs in the recording's directory."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments
        self.state: dict[str, Any] = json.loads(STATE.read_text()) if STATE.exists() else {"applied": []}
        # The node's store and the test market's definition have the addresses.
        if self.state["applied"] and arguments.port not in (None, self.state["port"]):
            raise Failure(f"this recording has the ports from {self.state['port']} on, and cannot move to others")
        self.state["port"] = arguments.port or self.state.get("port", DEFAULT_PORT)
        self.ports = Ports.starting_at(self.state["port"])
        self.source: str | None = arguments.source or (None if self.state["applied"] else TEST_MARKET)
        if self.source is None and (arguments.symbols or arguments.set):
            raise Failure("--symbols and --set need a SOURCE")
        self.services = contextlib.ExitStack()
        self.signals = 0

    def is_stopping(self) -> bool:
        return self.signals > 0

    def save(self) -> None:
        with open("recording.new", "w") as file:
            json.dump(self.state, file, indent=2)
            file.flush()
            os.fsync(file.fileno())
        os.replace("recording.new", STATE)

    def program(self, name: str, *arguments: str) -> list[str]:
        return [str(self.arguments.programs / name), *arguments]

    def wsctl(self, *arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
        command = self.program("wsctl", "--endpoints", f"127.0.0.1:{self.ports.admin}", *arguments)
        return subprocess.run(command, input=text, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def start(self, name: str, command: list[str], log: str | None) -> Service:
        service = Service(name, command, Path("logs", log).resolve() if log else None)
        self.services.callback(service.stop)
        return service

    def start_kafka(self) -> Service:
        Path("kafka.properties").write_text(kafka_properties(self.ports))
        java = ["java", "-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", f"{self.arguments.jars}/*"]
        if not Path("kafka/meta.properties").exists():
            cluster = "A" + base64.urlsafe_b64encode(uuid.uuid4().bytes).decode()[1:22]
            command = [*java, "kafka.tools.StorageTool", "format", "-t", cluster, "-c", "kafka.properties"]
            formatted = subprocess.run(command, text=True, capture_output=True, start_new_session=True)
            if formatted.returncode:
                raise Failure(f"Kafka cannot format its directory: {formatted.stderr.strip()}")
        kafka = self.start("Kafka", [*java, "kafka.Kafka", "kafka.properties"], "kafka.log")
        kafka.wait_until(lambda: is_listening(self.ports.kafka), self.is_stopping)
        return kafka

    def start_node(self) -> Service:
        Path("node.toml").write_text(node_toml(self.ports))
        node = self.start("The node", self.program("twinfeed", "node", "--config", "node.toml"), "node.log")
        node.wait_until(lambda: is_listening(self.ports.admin) and self.wsctl("connector", "ls").returncode == 0, self.is_stopping)
        return node

    def start_venue(self) -> Service:
        since_ms = self.state.setdefault("test_market_since_ms", int(time.time() * 1000))
        flags = ["--listen", f"127.0.0.1:{self.ports.venue}", "--since-ms", str(since_ms)]
        venue = self.start("The test market", self.program("twinfeed", "feed", "market", *flags), "test-market.log")
        venue.wait_until(lambda: is_listening(self.ports.venue), self.is_stopping)
        return venue

    def definition(self, source: str) -> tuple[list[str], str]:
        """Returns the arguments of `wsctl apply`, and its input."""
        keys = dict(pair.split("=", 1) for pair in self.arguments.set)
        if self.arguments.file:
            return ["-f", str(self.arguments.file)], ""
        if "://" in source:
            name = keys.pop("name", re.sub(r"[^a-z0-9]+", "-", urllib.parse.urlsplit(source).hostname or "feed").strip("-") or "feed")
            config = {"connector.class": "io.conduktor.connect.websocket.WebSocketSourceConnector", "websocket.url": source}
            config |= {"websocket.subscription.message": self.arguments.subscribe} if self.arguments.subscribe else {}
            return ["-f", "-"], json.dumps({"name": name, "config": config | {"kafka.topic": name} | keys})
        if source == TEST_MARKET:
            lines = self.wsctl("recipe", "show", source).stdout.replace("127.0.0.1:9002", f"127.0.0.1:{self.ports.venue}").splitlines()
            keys = dict(line.split("=", 1) for line in lines if re.match(r"[a-z.]+\.url=", line)) | keys
        symbols = ["--symbols", self.arguments.symbols] if self.arguments.symbols else []
        if symbols and source == TEST_MARKET:
            del keys["twinfeed.market.symbols.url"]
        return ["--recipe", source, *symbols, *(f"--set={key}={value}" for key, value in keys.items())], ""

    def apply(self, source: str) -> None:
        flags, text = self.definition(source)
        result = self.wsctl("apply", "--yes", *flags, text=text)
        print(result.stdout, end="")
        # A venue that is down at a restart must not keep the other feeds, or its own return, from being recorded.
        label = source.partition("?")[0].rpartition("@")[2]
        if result.returncode and label not in self.state["applied"] and not self.is_stopping():
            raise Failure(f"{label} cannot be recorded")
        if result.returncode == 0 and label not in self.state["applied"]:
            self.state["applied"].append(label)

    def export_command(self, *flags: str) -> list[str]:
        into = ["--into", str(Path("data").resolve()), "--every", self.state["every"]]
        return self.program("twinfeed", "export", "*", "--config", "node.toml", *into, "--quiet", *flags)

    def choose_parts(self) -> None:
        stored = self.state.get("every") if any(Path("data").glob("*/date=*")) else None
        if stored and self.arguments.every not in (None, stored):
            raise Failure(f"the parts of this recording are {stored} long, and cannot get another length")
        self.state["every"] = self.arguments.every or self.state.get("every") or ("1m" if self.source == TEST_MARKET else "10m")
        checked = subprocess.run(self.export_command("--help"), text=True, capture_output=True)
        if checked.returncode:
            raise Failure(checked.stderr.splitlines()[0].removeprefix("error: "))

    def run(self) -> None:
        for name, port in self.ports._asdict().items():
            if not is_free(port):
                remedy = "stop the program that has it" if self.state["applied"] else "choose others with --port"
                raise Failure(f"port {port} ({name}) is in use; {remedy}")
        self.choose_parts()
        Path("logs").mkdir(exist_ok=True)
        print(f"Starting Apache Kafka and a node in {Path.cwd()}")
        with self.services:
            has_venue = TEST_MARKET in (self.source, *self.state["applied"])
            services = [self.start_kafka(), *([self.start_venue()] if has_venue else []), self.start_node()]
            if self.is_stopping():
                return
            self.save()
            if self.source:
                self.apply(self.source)
                self.save()
            export = self.start("The export", self.export_command("--watch"), None)
            print(f"Status page: http://127.0.0.1:{self.ports.page}/ui/")
            print(f"Commands:    {shlex.join(self.program('wsctl', '--endpoints', f'127.0.0.1:{self.ports.admin}', 'status'))}")
            print(f"Dataset:     {Path('data').resolve()}, with a new part every {self.state['every']}. Ctrl-C stops the recording.")
            self.supervise([*services, export])
            export.stop()
            self.export_rest()
        print("Stopped. Kafka keeps the unfinished part, which the next start adds to the dataset.")

    def supervise(self, services: list[Service]) -> None:
        announced: set[Path] = set()
        while not self.is_stopping():
            for service in services:
                service.restart_if_ended()
            for tables in set(Path("data").resolve().glob("*/_tables.sql")) - announced:
                query = CANDLES if "VIEW trades" in tables.read_text() else "FROM messages LIMIT 10"
                print(f"After the first part, try: duckdb -init {shlex.quote(str(tables))} -c {shlex.quote(query)}")
                announced.add(tables)
            time.sleep(POLL_S)

    def export_rest(self) -> None:
        print("Exporting the finished parts; a second Ctrl-C skips that")
        export = self.start("The export", self.export_command("--wait", "15s"), None)
        while self.signals < 2 and export.process.poll() is None:
            time.sleep(POLL_S)

    def note_signal(self, *_: object) -> None:
        self.signals += 1


def main() -> int:
    arguments = parse_arguments()
    # The recording's own files say where its programs are, whatever the shell has set for other clusters.
    for name in [name for name in os.environ if re.match(r"WSCTL_|TWINFEED_(NAME$|DATA_DIR$|(KAFKA|LISTEN|CLUSTER|TLS)__)", name)]:
        del os.environ[name]
    try:
        arguments.dir.mkdir(parents=True, exist_ok=True)
        os.chdir(arguments.dir)
        if not Path(".lock").exists() and any(Path.cwd().iterdir()):
            raise Failure(f"{Path.cwd()} has other files; name a new directory with --dir")
        os.environ["WSCTL_CONFIG"] = str(Path("wsctl.json").resolve())
        with open(".lock", "w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise Failure(f"another recording is running in {Path.cwd()}") from None
            recording = Recording(arguments)
            for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
                # `nohup` asks for a recording that outlasts its terminal.
                if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
                    signal.signal(number, recording.note_signal)
            recording.run()
    except (Failure, OSError, ValueError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.stdout = open(sys.stdout.fileno(), "w", buffering=1, closefd=False)
    sys.exit(main())
