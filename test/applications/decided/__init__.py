"""Programs that contend for queues and locks. trials.py describes their roles."""
