"""Rate limiters in three regions. README.md says what lives here."""
import sessions  # noqa: F401 (it puts the test network and the manual on the path)
