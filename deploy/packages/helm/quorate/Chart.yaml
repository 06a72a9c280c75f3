apiVersion: v2
name: quorate
description: A replicated log service
type: application
# deploy/package.sh writes the release into both.
version: 0.0.0
appVersion: 0.0.0
kubeVersion: ">=1.25.0-0"
