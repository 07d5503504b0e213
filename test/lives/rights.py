"""An operator changes the users of the cluster on both sides of each cut. What either side took away must stay away."""
from edge import USER
from nodes import until

ALL_RIGHTS = ('on', '>secret', 'allkeys', '+@all')


class Operator:
    def __init__(self, life):
        self.life, self.cuts = life, 0
        if life.edge:
            life.order(life.nodes[0], 'ACL', 'SETUSER', *USER)

    def make_users(self):
        """The users that the next cut will be about."""
        for name in ('narrowed', 'deleted'):
            self.life.order(self.life.nodes[0], 'ACL', 'SETUSER', f'{name}{self.cuts}', *ALL_RIGHTS)

    def act_apart(self, here, there):
        narrowed, deleted = f'narrowed{self.cuts}', f'deleted{self.cuts}'
        self.life.note(f'{here.name} and {there.name} change {narrowed} and {deleted}')
        self.life.order(here, 'ACL', 'SETUSER', narrowed, '-set')
        self.life.order(there, 'ACL', 'SETUSER', narrowed, 'resetkeys', '~own:*')
        if here.ask('ACL', 'DELUSER', deleted) != 1:
            raise RuntimeError(f'{here.name} does not know the user {deleted}')
        self.life.order(there, 'ACL', 'SETUSER', deleted, '>another')
        self.cuts += 1
        self.make_users()

    def faults_of(self, node):
        names = node.ask('ACL', 'USERS')
        expected = ['default', f'deleted{self.cuts}', *(f'narrowed{n}' for n in range(self.cuts + 1))]
        expected += [USER[0]] * bool(self.life.edge)
        if sorted(names) != sorted(expected):
            return [f'{node.name} has the users {names}, not {expected}']
        probes = ((('GET', 'own:1'), True), (('GET', 'other:1'), False), (('SET', 'own:1', 'x'), False))
        return [f'{node.name} {"refuses" if allowed else "allows"} {" ".join(words)} for narrowed{n}' for n in range(self.cuts)
                for words, allowed in probes if (node.ask('ACL', 'DRYRUN', f'narrowed{n}', *words) == 'OK') != allowed]

    def faults(self):
        nodes = self.life.nodes
        lists = {tuple(node.ask('ACL', 'LIST')) for node in nodes}
        return [fault for node in nodes for fault in self.faults_of(node)] + [f'ACL LIST differs: {lists}'] * (len(lists) > 1)

    def judge(self):
        """All nodes have all writes."""
        until(self.life.patience_s, lambda: not self.faults(), lambda: '; '.join(self.faults()))
