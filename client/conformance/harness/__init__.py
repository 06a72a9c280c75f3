"""Real nodes, connections that fail on purpose, and a checker.

- `scenario.py`: what is in the files of `scenarios/`
- `play.py`: plays one scenario through one way in
- `answers.py`: whether an answer is the one that the scenario expects
- `events.py`, `defaults.py`: what can happen meanwhile
- `runner.py`: the SDK's side, a program that takes commands
- `cluster.py`: the nodes
- `proxy.py`, `frames.py`: connections to them that can be cut in the middle of a call
- `faults.py`: when something happens to a request
- `history.py`, `checker.py`: the answers that the SDK got, and what must hold of the logs afterwards
"""
