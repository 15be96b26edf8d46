"""The ports of a recording, and the configuration files of its Kafka and its node."""

from typing import NamedTuple


class Ports(NamedTuple):
    page: int
    admin: int
    metrics: int
    internal: int
    kafka: int
    controller: int
    venue: int

    @classmethod
    def starting_at(cls, first: int) -> "Ports":
        return cls(*range(first, first + len(cls._fields)))


def kafka_properties(ports: Ports) -> str:
    """Returns the properties of a single broker that runs in the recording's directory."""
    return f"""\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{ports.controller}
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:{ports.kafka},CONTROLLER://127.0.0.1:{ports.controller}
advertised.listeners=PLAINTEXT://127.0.0.1:{ports.kafka}
log.dirs=kafka
auto.create.topics.enable=false
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
# A restarted broker can register only after its previous session has expired.
broker.session.timeout.ms=3000
broker.heartbeat.interval.ms=500
# After a pause of over a week, the export must get the last part before retention does.
log.initial.task.delay.ms=3600000
"""


def node_toml(ports: Ports) -> str:
    return f"""\
name = "n1"
data_dir = "node"

[listen]
connect = "127.0.0.1:{ports.page}"
admin = "127.0.0.1:{ports.admin}"
http = "127.0.0.1:{ports.metrics}"
internal = "127.0.0.1:{ports.internal}"

[kafka]
bootstrap = "127.0.0.1:{ports.kafka}"
"""
