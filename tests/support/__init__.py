"""What several test files share: stores, servers, nodes, corpora of workflows, planted bugs, and programs to run as processes."""
