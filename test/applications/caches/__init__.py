"""Cache libraries in three regions. README.md says what lives here."""
import sessions  # noqa: F401 (it puts the shared modules on the path)
