"""Keeps the import paths of earlier releases working, for programs and for the class names in stored failures.

An old name is answered with the new module itself, so no class exists twice. The table is permanent, since stores outlive releases.
Type checkers do not see these names.
"""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType

MOVED = {
    "bodies": "runtime.executors",
    "bodies.django": "runtime.executors.django",
    "bodies.endings": "runtime.executors.exit_detection",
    "bodies.processes": "runtime.executors.processes",
    "bodies.runner": "runtime.executors.runner",
    "bodies.still": "runtime.executors.stuck_queue_warning",
    "bodies.threads": "runtime.executors.threads",
    "cli.nodes": "cli.cluster_admin",
    "cli.page": "cli.ui",
    "cli.sealing": "cli.encryption",
    "cluster.ask": "cluster.admin",
    "cluster.host": "cluster.partition_host",
    "cluster.logbook": "cluster.operator_log",
    "cluster.pulses": "cluster.peer_reports",
    "cluster.remembered": "cluster.known_peers",
    "cluster.replicated": "cluster.replicated_log",
    "cluster.stamps": "cluster.stale_disk",
    "copies": "cluster.replication",
    "copies.effects": "cluster.replication.effects",
    "copies.lines": "cluster.replication.heartbeat_summaries",
    "copies.messages": "cluster.replication.messages",
    "copies.rows": "cluster.replication.disk_rows",
    "copies.sizes": "cluster.replication.size_limits",
    "copies.tail": "cluster.replication.log_tail",
    "copies.tuning": "cluster.replication.tuning",
    "desk": "client",
    "desk.arguments": "client.arguments",
    "desk.blocking": "client.blocking",
    "desk.desk": "client.desk",
    "desk.face": "client.base",
    "desk.feeds": "client.following",
    "desk.handle": "client.handle",
    "desk.listing": "client.listing",
    "desk.requests": "client.requests",
    "display": "notebook_hooks",
    "figures": "sim.experiments",
    "figures.measures": "sim.experiments.swim_measurements",
    "figures.replicas": "sim.experiments.replicas",
    "figures.replicascript": "sim.experiments.replica_transcripts",
    "figures.station": "sim.experiments.replica_shell",
    "figures.swarm": "sim.experiments.swim_at_scale",
    "figures.transcript": "sim.experiments.swim_transcripts",
    "ipython": "ipython_errors",
    "journal.attributes": "journal.exception_attributes",
    "journal.changes": "journal.values.value_diffs",
    "journal.forms": "journal.values.writing",
    "journal.hints": "journal.values.type_introspection",
    "journal.loglines": "journal.safe_logging",
    "journal.model_plans": "journal.values.pydantic_plans",
    "journal.models": "journal.values.pydantic_values",
    "journal.moments": "journal.values.datetimes",
    "journal.sent": "journal.send_ordering",
    "journal.timers": "journal.timer_queue",
    "membership": "cluster.membership",
    "membership.effects": "cluster.membership.effects",
    "membership.gossip": "cluster.membership.gossip",
    "membership.health": "cluster.membership.health",
    "membership.joining": "cluster.membership.joining",
    "membership.member": "cluster.membership.member",
    "membership.messages": "cluster.membership.messages",
    "membership.outbox": "cluster.membership.packet_builder",
    "membership.probe": "cluster.membership.probe",
    "membership.probeorder": "cluster.membership.probe_order",
    "membership.suspicion": "cluster.membership.suspicion",
    "membership.swim": "cluster.membership.swim",
    "membership.timers": "cluster.membership.timers",
    "membership.tuning": "cluster.membership.tuning",
    "membership.view": "cluster.membership.view",
    "notebook.delays": "notebook.retry_chart",
    "notebook.history": "notebook.membership_history",
    "notebook.layers": "notebook.graph_layout",
    "notebook.loads": "notebook.load_chart",
    "notebook.looks": "notebook.styles",
    "notebook.matrix": "notebook.belief_matrix",
    "notebook.owners": "notebook.partition_owners",
    "notebook.packets": "notebook.packet_diagram",
    "notebook.results": "notebook.object_reprs",
    "notebook.settings": "notebook.settings_tables",
    "notebook.states": "notebook.state_diagrams",
    "notebook.waits": "journal.unawaited_operations",
    "notebook.unawaited_operations": "journal.unawaited_operations",
    "notebook.words": "formatting",
    "notebook.formatting": "formatting",
    "playground": "cluster.local",
    "playground.app": "cluster.local.app_loader",
    "playground.child": "cluster.local.child",
    "playground.cut": "cluster.local.faulty_transport",
    "playground.folders": "notebook.playground.temp_folders",
    "playground.gates": "notebook.playground.cluster_gates",
    "playground.local": "cluster.local.local_cluster",
    "playground.parent": "cluster.local.parent",
    "playground.pipe": "notebook.playground.child_process",
    "playground.services": "notebook.playground.http_service",
    "playground.sight": "cluster.local.observations",
    "playground.stepping": "notebook.playground.breakpoints",
    "playground.workers": "notebook.playground.worker",
    "postgres.admission": "postgres.startup_checks",
    "postgres.caller": "postgres.caller_transaction",
    "postgres.chores": "postgres.query_batching",
    "postgres.connections": "postgres.driver_adapters",
    "postgres.line": "postgres.reconnecting",
    "postgres.near": "postgres.row_cache",
    "postgres.reading": "postgres.snapshot_reads",
    "postgres.reservations": "postgres.id_reservations",
    "postgres.session": "postgres.worker_session",
    "postgres.share": "postgres.assignment",
    "postgres.slips": "postgres.request_queue",
    "postgres.sqldesk": "postgres.sql_desk",
    "postgres.stream_reads": "postgres.followed_rows",
    "replication": "cluster.replication",
    "replication.birth": "cluster.replication.cluster_bootstrap",
    "replication.digests": "cluster.replication.heartbeats",
    "replication.election": "cluster.replication.election",
    "replication.following": "cluster.replication.follower",
    "replication.home": "cluster.replication.shared_state",
    "replication.lag": "cluster.replication.lag",
    "replication.moving": "cluster.replication.reconfiguration",
    "replication.owner": "cluster.replication.owner",
    "replication.quiet": "cluster.replication.quiescence",
    "replication.reads": "cluster.replication.reads",
    "replication.replica": "cluster.replication.replica",
    "replication.replication": "cluster.replication.node_replicas",
    "replication.roles": "cluster.replication.voter_status",
    "replication.roster": "cluster.replication.voter_changes",
    "replication.rosterlog": "cluster.replication.voter_set_rows",
    "replication.transfer": "cluster.replication.log_transfer",
    "replication.voters": "cluster.replication.voter_set_view",
    "routing": "cluster.routing",
    "routing.partitions": "cluster.routing.partitions",
    "routing.placement": "cluster.routing.placement",
    "routing.ring": "cluster.routing.ring",
    "routing.router": "cluster.routing.router",
    "rpc": "net.rpc",
    "rpc.asker": "net.rpc.client_endpoint",
    "rpc.by_name": "cluster.desk_v1",
    "rpc.endpoints": "net.rpc.endpoints",
    "rpc.frames": "net.rpc.frames",
    "rpc.peers": "net.rpc.peers",
    "rpc.remote": "cluster.remote_desk",
    "rpc.tries": "cluster.request_retries",
    "rpc.wire": "net.rpc.wire",
    "runtime.admin": "runtime.inspection",
    "runtime.alarm": "runtime.timer_driver",
    "runtime.batches": "runtime.write_barrier",
    "runtime.births": "runtime.creation",
    "runtime.by_time": "runtime.time_index",
    "runtime.carrier": "runtime.remote_delivery",
    "runtime.declared": "runtime.schedule_sync",
    "runtime.declarer": "runtime.schedule_registration",
    "runtime.followers": "runtime.watchers",
    "runtime.gate": "runtime.call_admission",
    "runtime.limits": "runtime.limiting.of_calls",
    "runtime.localdesk": "runtime.local_desk",
    "runtime.newcomers": "runtime.late_code",
    "runtime.opening": "opening",
    "runtime.post": "runtime.delivery",
    "runtime.probation": "runtime.crash_loops",
    "runtime.receiving": "runtime.message_acceptance",
    "runtime.retries": "runtime.manual_retry",
    "runtime.running": "runtime.worker",
    "runtime.scheduler": "runtime.run_queue",
    "runtime.slices": "runtime.time_slices",
    "runtime.tenure": "runtime.ownership",
    "runtime.thread": "runtime.background_thread",
    "runtime.turnstile": "runtime.limiting.limiter",
    "runtime.unattended": "runtime.offline",
    "sharing": "runtime.sharing",
    "sharing.folderhost": "runtime.sharing.host",
    "sharing.guest": "runtime.sharing.guest",
    "sharing.place": "runtime.sharing.rendezvous",
    "sharing.program": "runtime.sharing.process_identity",
    "sharing.seat": "runtime.sharing.role",
    "sharing.succession": "runtime.sharing.host_choice",
    "sim.agenda": "sim.process_timers",
    "sim.beliefs": "sim.membership_monitor",
    "sim.checks": "sim.invariants",
    "sim.eventqueue": "sim.event_queue",
    "sim.links": "sim.connections",
    "sim.places": "sim.shared_folder",
    "storage.afterfork": "storage.fork_safety",
    "storage.beside": "storage.read_only",
    "storage.card": "storage.host_file",
    "storage.holding": "storage.folder_lock",
    "storage.names": "storage.urls",
    "storage.node": "storage.queries",
    "storage.recovery": "cluster.recovery",
    "storage.sealed": "storage.encrypted",
    "storage.torn": "storage.torn_writes",
    "system": "os_compat",
    "testing.plaintables": "testing.plain_tables",
    "transports": "net.transports",
    "transports.descriptors": "net.transports.file_descriptors",
    "transports.door": "net.transports.local_listener",
    "transports.framing": "net.transports.framing",
    "transports.hostnames": "net.transports.hostnames",
    "transports.keyed": "net.transports.local_auth",
    "transports.links": "net.transports.links",
    "transports.refusals": "net.transports.refusal_log",
    "transports.seal": "net.transports.encryption",
    "transports.sockets": "net.transports.sockets",
    "transports.tcp": "net.transports.tcp",
    "transports.udp": "net.transports.udp",
    "transports.windows": "net.transports.replay_window",
    "trials": "sim.trials",
    "trials.clients": "sim.trials.clients",
    "trials.journals": "sim.trials.journal_invariants",
    "trials.linearizable": "sim.trials.linearizable",
    "trials.logs": "sim.trials.log_invariants",
    "trials.runs": "sim.trials.seed_runner",
    "trials.story": "sim.trials.client_history",
    "trials.workloads": "sim.trials.workloads",
    "ui.guard": "ui.access_control",
    "ui.phrases": "ui.formatting",
    "ui.source": "ui.data_source",
    "workflows.loop": "workflows.event_loop",
    "workflows.replaying": "workflows.replayer",
    "runtime.limiter": "runtime.limiting.limiter",
    "runtime.limit_enforcement": "runtime.limiting.of_calls",
    "runtime.workflow_admission": "runtime.limiting.of_workflows",
    "runtime.limit_tickets": "runtime.limiting.tickets",
    "runtime.limit_owner": "runtime.limiting.owner",
    "runtime.limit_holder": "runtime.limiting.requester",
    "journal.bounds": "journal.values.bounds",
    "journal.datetimes": "journal.values.datetimes",
    "journal.first_encoding": "journal.values.first_encoding",
    "journal.json_forms": "journal.values.writing",
    "journal.pydantic_plans": "journal.values.pydantic_plans",
    "journal.pydantic_values": "journal.values.pydantic_values",
    "journal.type_introspection": "journal.values.type_introspection",
    "journal.value_diffs": "journal.values.value_diffs",
}
"""The new name of each module that has moved, without ``durable.`` in front."""


def new_name(name: str) -> str | None:
    """Return today's name of a module that has moved, or None."""
    top, _, inner = name.partition(".")
    if top != "durable":
        return None
    # Python completes `from durable.desk import face` with the package's own name, and so asks for `durable.client.face`.
    package, _, leaf = inner.rpartition(".")
    for old in (inner, *(f"{was}.{leaf}" for was in _OLD_NAMES.get(package, ()))):
        if MOVED.get(old, inner) != inner:
            return f"durable.{MOVED[old]}"
    return None


def stored_name(module: str) -> str:
    """Return the name under which a module's classes are recorded: its first, which every release can import."""
    if module == "durable.address":
        return "durable.membership.member"
    top, _, inner = module.partition(".")
    return f"durable.{_OLD_NAMES[inner][0]}" if top == "durable" and inner in _OLD_NAMES else module


_OLD_NAMES: dict[str, list[str]] = {}
for _old, _new in MOVED.items():
    _OLD_NAMES.setdefault(_new, []).append(_old)


class _Importer:
    """A finder and loader for `sys.meta_path`."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        return ModuleSpec(name, self) if new_name(name) else None  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(str(new_name(module.__name__)))


def install() -> None:
    # First, or the standard finder would load `durable.desk.handle` a second time, from the folder of `durable.client`.
    sys.meta_path.insert(0, _Importer())
