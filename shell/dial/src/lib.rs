//! Name resolution and outgoing connections for peers, clients and proxies.
