"""The applications that work on a cluster during its life. To add one, write a subclass of Application, and list it here."""
from apps.articles import Articles
from apps.ballast import Ballast
from apps.baskets import Baskets
from apps.buckets import Buckets
from apps.devices import Devices
from apps.large_renames import LargeRenames
from apps.favourites import Favourites
from apps.feeds import Feeds
from apps.jobs import Jobs
from apps.journals import Journals
from apps.ledger import Ledger
from apps.limiters import Limiters
from apps.locks import Locks
from apps.logins import Logins
from apps.pages import Pages
from apps.photos import Photos
from apps.prices import Prices
from apps.races import Races
from apps.records import Records
from apps.sessions import Sessions
from apps.settings import Settings
from apps.tiers import Tiers
from apps.uploads import Uploads
from apps.visitors import Visitors

ALWAYS = (Sessions, Limiters, Pages, Settings, Uploads, Ledger, Journals, Baskets, Races)
WITH_LIMITS = (Ballast, Favourites, Records)  # they begin when nodes get their memory limits
WITH_LRU = (Visitors,)  # it begins with the limits too, on nodes of ordinary size
WITH_LEVEL_2 = (Devices, LargeRenames)  # they begin when the cluster has that format level
WITH_VOTERS = (Jobs, Locks)  # they begin with level 2 too, and have clients of their own, since these may wait for a leader
WITH_SSDS = (Tiers,)  # it begins with level 2 too
WITH_ROOMY_SSDS = (Photos, Records)  # they take the place of WITH_LIMITS where the SSDs have room for all
WITH_LINKS = (Articles,)  # it has clients of its own, since its reads may wait for a far region
WITH_GROUPS = (Logins,)  # it begins with format level 3
WITH_SPLITS = (Feeds,)  # it begins with that level too, if nodes have split-transactions
WITH_LEAVES = (Prices,)
WITHOUT_UPGRADE = (Buckets,)  # earlier releases do not keep its promise
ALL = (ALWAYS + WITH_LINKS + WITH_LIMITS + WITH_LEVEL_2 + WITH_VOTERS + WITH_SSDS + WITH_ROOMY_SSDS + WITH_GROUPS + WITH_SPLITS +
       WITH_LEAVES + WITH_LRU + WITHOUT_UPGRADE)
