"""Mocks of the servers and plugins that a cluster depends on. Each can be broken and repaired."""
