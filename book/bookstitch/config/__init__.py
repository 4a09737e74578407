"""What the author has configured: the `options`, the `settings` that they add up to, and the `config_files` of each engine."""
