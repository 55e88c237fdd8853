apiVersion: v2
name: godwit
description: Deploys a cluster of godwit, an MQTT broker for IoT fleets
type: application
version: 0.10.0
appVersion: 0.10.0
