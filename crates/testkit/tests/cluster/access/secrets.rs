//! Secrets of VMs and webhooks.
