"""kafka-connect-py, which is also the command line `kc`."""

import os
import subprocess
import sys
import time

from kafka_connect import KafkaConnect

URL, NAME, FEED = sys.argv[1:]
connect = KafkaConnect(url=URL)
config = {
    "connector.class": "io.conduktor.connect.websocket.WebSocketSourceConnector",
    "websocket.url": FEED,
    "kafka.topic": NAME,
    "name": NAME,
}


def reaches(state):
    until = time.monotonic() + 30
    while connect.get_connector_status(NAME)["connector"]["state"] != state:
        assert time.monotonic() < until, f"it is not {state}"
        time.sleep(0.1)


assert connect.get_cluster_info()["kafka_cluster_id"]
assert connect.validate_connector_config("WebSocketSource", config)["error_count"] == 0
assert connect.create_connector({"name": NAME, "config": config})["config"] == config
reaches("RUNNING")
assert NAME in connect.list_connectors(expand="status", pattern=f"^{NAME}$", state="RUNNING")
assert connect.update_connector(NAME, {**config, "tasks.max": "2"})["config"]["tasks.max"] == "2"
assert len(connect.list_connector_tasks(NAME)) == 2
assert connect.get_connector_task_status(NAME, 0)["id"] == 0
connect.restart_connector(NAME, include_tasks=True, only_failed=True)
connect.restart_connector(NAME)
connect.restart_connector_task(NAME, 0)
connect.pause_connector(NAME)
reaches("PAUSED")
connect.resume_connector(NAME)
reaches("RUNNING")
connect.reset_connector_topics(NAME)
assert NAME in connect.list_connector_topics(NAME)
assert sorted(plugin["type"] for plugin in connect.list_connector_plugins()) == ["sink"] * 2 + ["source"] * 3
for arguments in [["info"], ["list", "--expand=info"], ["config", NAME], ["status", NAME], ["get", NAME]]:
    subprocess.run([sys.executable, "-m", "kafka_connect.cli", "--url", URL, *arguments], check=True, env=os.environ)
connect.stop_connector(NAME)
reaches("STOPPED")
connect.delete_connector(NAME)
assert NAME not in connect.list_connectors()
