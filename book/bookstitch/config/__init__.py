"""The book's configuration: its `options`, the `settings` that are built from them, and the `config_files` of each engine."""
