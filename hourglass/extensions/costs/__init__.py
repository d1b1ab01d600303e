"""The cost model from which every forecast is computed. Nothing here does I/O."""
