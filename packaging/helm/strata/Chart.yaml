apiVersion: v2
name: strata
description: Strata members and agents, for locks, service discovery and configuration
type: application
version: 0.1.0
kubeVersion: ">=1.30.0-0"
home: https://github.com/strata-coord/strata
