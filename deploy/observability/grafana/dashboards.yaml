# For /etc/grafana/provisioning/dashboards. deploy/compose.yaml mounts deploy/observability/dashboards at the path below.
apiVersion: 1
providers:
- {name: twinfeed, folder: Twinfeed, type: file, options: {path: /var/lib/grafana/dashboards}}
