"""Creates projects with `hourglass new`, loads their settings, and deploys their contracts."""
