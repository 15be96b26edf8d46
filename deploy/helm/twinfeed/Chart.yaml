apiVersion: v2
name: twinfeed
description: Streams WebSocket feeds into Kafka, reading each twice and writing each message once
type: application
version: 0.4.0
appVersion: "0.4.0"
# The first version that knows a StatefulSet's retention policy for volumes by default.
kubeVersion: ">=1.27.0-0"
keywords: [kafka, websocket, kafka-connect]
