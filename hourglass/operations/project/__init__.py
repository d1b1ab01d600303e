"""A project's settings in `hourglass.yaml`, and the deployment of its contracts and trust policies."""
