apiVersion: v2
name: relevo
description: A replicated event log for the Node.js world
type: application
version: 0.5.0
appVersion: '0.5.0'
kubeVersion: '>=1.25.0-0'
annotations:
  # The highest metadata.version of the Relevo that this chart comes with.
  relevo/metadata-version: '23'
