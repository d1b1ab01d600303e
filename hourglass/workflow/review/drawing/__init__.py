"""Renders workflow definitions as Mermaid and SVG diagrams."""
