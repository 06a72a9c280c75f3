# The deliberate breaks of this version, as the edits that docs/CHANGELOG.md asks of users. ci/released.sh applies them
# to the manual and the examples of the last release.

# The benchmarks are their own program.
s/\bquorate bench\b/quorate-bench/g

# A renewal needs the cluster's answer about revocations, or --force.
s/\bquorate cert renew /&--force /

# On a secured cluster, a gateway lends its credentials only with --share-credentials.
s/^\(\$ quorate gateway\b.*\) &$/\1 --share-credentials \&/
s/^\(<!-- given: quorate gateway\b.*\) -->$/\1 --share-credentials -->/
