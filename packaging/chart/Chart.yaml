apiVersion: v2
name: ringfence
description: A coordination service with fenced locks, elections, watches and configuration
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.25.0-0"
