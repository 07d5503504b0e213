"""Session libraries in three regions. README.md says what lives here."""
import pathlib
import sys

sys.path += [str(pathlib.Path(__file__).resolve().parents[2] / folder) for folder in ("stress", "manual")]
