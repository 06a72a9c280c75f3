# Run on a host, as root: runs the node once, with the configuration from standard input. Its output and
# exit code are passed on. The keeper kills a node that outlives the connection.
base=$1 program=$2
shift 2
cd "$base/run" || exit 252
cat >node.toml || exit 252
# The process writes its id before it checks for `ended` and becomes the node. So in a race with the
# cleanup, either the keeper finds the process, or the process sees `ended` and exits.
sh -c 'echo $$ >pid.new && mv pid.new pid && [ ! -e ended ] && exec "$@"' node \
  env "$@" "$base/bin/$program" --config node.toml </dev/null &
wait $!
code=$?
rm -f pid
# ssh uses 255 for its own errors.
[ $code -eq 255 ] && code=254
exit $code
