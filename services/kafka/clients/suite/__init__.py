"""The servers (`servers`, `tap`), what a check works with (`trial`), and one module of checks per kind of client."""
