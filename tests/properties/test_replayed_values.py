"""Values replay in another process: with another hash seed, with other imports, and with newer packages."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from support import archives

pytestmark = pytest.mark.slow
pytest.importorskip("pandas")
pytest.importorskip("polars")
HERE = Path(__file__).resolve().parent
SEED_COUNT = 60


def run_python(*arguments: object, folder: Path = HERE.parent, hash_seed: int = 0) -> list[str]:
    """Return the lines that a new process prints."""
    environment = {**os.environ, "PYTHONHASHSEED": str(hash_seed)}
    command = [sys.executable, "-B", *map(str, arguments)]
    process = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=300, check=False)
    assert process.returncode == 0, process.stderr
    return process.stdout.splitlines()


def test_drawn_values_replay_with_another_hash_seed(tmp_path):
    run_python("-m", "support.drawn_values", "begin", tmp_path, hash_seed=1)
    assert run_python("-m", "support.drawn_values", "finish", tmp_path, hash_seed=2) == ["replayed"] * SEED_COUNT


def test_drawn_values_replay_from_a_store_of_the_lowest_packages(tmp_path):
    archives.unpack(HERE / "lowest_packages.tar.gz", tmp_path)
    outcomes = run_python("-m", "support.drawn_values", "finish", tmp_path)
    assert outcomes.count("replayed") == 44  # pydantic 2.10 could not read the others, so they were refused


MODELS = """
import dataclasses, msgspec, pydantic

@dataclasses.dataclass
class Data:
    cents: int
class Model(pydantic.BaseModel):
    cents: int
class Struct(msgspec.Struct):
    cents: int

Receipts = tuple[Data, list[Model], dict[str, Struct]]
"""
SUBCLASSES = """
import models

class OwnData(models.Data): ...
class OwnModel(models.Model): ...
class OwnStruct(models.Struct): ...

RECEIPTS = OwnData(1), [OwnModel(cents=1)], {"key": OwnStruct(1)}
"""
WEB_TIER = """
import durable, web

with durable.connect("store") as client:
    handle = client.submit("order", web.RECEIPTS, workflow_id="order", send=("message", web.RECEIPTS))
    handle.ask("question", web.RECEIPTS, timeout=60)
"""
WORKER = """
import subprocess, sys, durable
from models import Receipts

@durable.function
def charge() -> Receipts:
    import provider
    return provider.RECEIPTS

@durable.workflow
async def order(ctx, receipts: Receipts) -> list[str]:
    values = [receipts, await ctx.receive("message", Receipts), await ctx.call(charge)]
    question = await ctx.receive_question("question", Receipts)
    question.reply()
    await ctx.receive("finish")
    parts = [(data, models[0], structs["key"]) for data, models, structs in [*values, question.value]]
    return [" ".join({type(part).__module__ for part in each}) for each in parts]

if sys.argv[1] == "finish":
    import web
with durable.open("store") as runtime:
    if sys.argv[1] == "begin":
        subprocess.run([sys.executable, "-B", "web_tier.py"], check=True)
        assert "web" not in sys.modules
    else:
        runtime.handle("order").send("finish")
        print(*runtime.handle("order").result(60))
"""


def test_replay_gets_the_classes_of_the_first_run_whatever_it_has_imported(tmp_path):
    """The first worker has loaded only the provider's classes, and the second only the web tier's."""
    sources = {"models": MODELS, "web": SUBCLASSES, "provider": SUBCLASSES, "web_tier": WEB_TIER, "worker": WORKER}
    for name, source in sources.items():
        (tmp_path / f"{name}.py").write_text(source)
    run_python("worker.py", "begin", folder=tmp_path)
    assert run_python("worker.py", "finish", folder=tmp_path) == ["models models provider models"]


NESTED_CLASS = """
import dataclasses, durable

@dataclasses.dataclass
class Event:
    cents: int
class Payment:
    class Settled(Event): ...

@durable.function(executor="process")
def settle() -> Event:
    return Payment.Settled(1)

@durable.workflow
async def ledger(ctx) -> str:
    return repr(await ctx.call(settle))

with durable.open("memory:") as runtime:
    print(runtime.submit(ledger).result(60))
"""


def test_nested_class_comes_back_from_a_process_that_got_a_pickled_copy():
    assert run_python("-c", NESTED_CLASS) == ["Payment.Settled(cents=1)"]
