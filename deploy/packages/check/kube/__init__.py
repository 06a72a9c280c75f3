"""Tests the Helm chart against Kubernetes' own control plane. deploy/packages/kubernetes.sh starts it.

platform/        the control plane, and stand-ins for the rest of Kubernetes
release.py       an installed chart, used through helm and kubectl
load.py          writers whose records are checked at the end
scenario.py      the secured cluster under load on which most steps work
application.py   the manual's example of an application's pod, and clients in its network
kafka_client.py  a program that logs in with OAUTHBEARER
steps/           what an operator does to it
"""
