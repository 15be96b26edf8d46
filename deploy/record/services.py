"""Starts, restarts and stops the programs of a recording."""

import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

STOP_S = 40
START_S = 120
RESTART_PAUSE_S = 2
POLL_S = 0.2


class Failure(Exception):
    """An error whose text is for the user."""


class Service:
    """A program that runs in the background. Its output goes to `log`, or to the terminal if there is none."""

    def __init__(self, name: str, command: list[str], log: Path | None) -> None:
        self.name, self.command, self.log = name, command, log
        self.start()

    def start(self) -> None:
        # In its own session the program does not get the terminal's Ctrl-C, and setpriv ends it if this script is killed.
        command = ["setpriv", "--pdeathsig", "TERM", "--", *self.command]
        output = self.log.open("ab") if self.log else None
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
        self.started_s = time.monotonic()
        if output:
            output.close()

    def see_log(self) -> str:
        return f"; see {self.log}" if self.log else ""

    def wait_until(self, is_ready: Callable[[], bool], is_stopping: Callable[[], bool]) -> None:
        while not is_stopping() and not is_ready():
            if self.process.poll() is not None or time.monotonic() > self.started_s + START_S:
                raise Failure(f"{self.name} has not started{self.see_log()}")
            time.sleep(POLL_S)

    def restart_if_ended(self) -> None:
        if self.process.poll() is not None and time.monotonic() > self.started_s + RESTART_PAUSE_S:
            print(f"{self.name} has ended with status {self.process.returncode}, and is started again{self.see_log()}")
            self.start()

    def stop(self) -> None:
        self.process.terminate()
        try:
            self.process.wait(STOP_S)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def is_free(port: int) -> bool:
    with socket.socket() as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            server.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True
