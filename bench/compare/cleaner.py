"""How far the log cleaner has come, as its files show."""

from dataclasses import dataclass
from pathlib import Path

CHECKPOINT = "cleaner-offset-checkpoint"


@dataclass(frozen=True)
class Log:
    """One replica of a topic's only partition."""

    folder: Path
    topic: str

    def segments(self):
        """Bytes by base offset."""
        return {int(file.stem): file.stat().st_size for file in (self.folder / f"{self.topic}-0").glob("*.log")}

    def clean_up_to(self):
        """As the broker has noted it; it writes the file anew each time."""
        try:
            lines = (self.folder / CHECKPOINT).read_text().splitlines()
        except FileNotFoundError:
            return 0
        found = [line.split() for line in lines[2:]]
        return next((int(offset) for topic, _, offset in found if topic == self.topic), 0)
