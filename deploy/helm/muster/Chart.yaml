apiVersion: v2
name: muster
description: Runs a pool of Muster workers, and optionally controllers, in Kubernetes
type: application
version: 0.1.0
