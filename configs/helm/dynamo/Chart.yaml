apiVersion: v2
name: dynamo
description: An always-writable key-value store that merges conflicts with your WebAssembly
type: application
# "make package" sets both versions to that of the binary.
version: 0.17.0
appVersion: "0.17"
# The pods use the preStop action "sleep".
kubeVersion: ">=1.30.0-0"
keywords: [database, key-value, dynamo, webassembly]
