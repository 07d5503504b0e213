"""The applications that work on a cluster during its life. To add one, write a subclass of Application, and list it here."""
from apps.ledger import Ledger
from apps.limiters import Limiters
from apps.pages import Pages
from apps.sessions import Sessions
from apps.settings import Settings
from apps.uploads import Uploads

ALL = (Sessions, Limiters, Pages, Settings, Uploads, Ledger)
