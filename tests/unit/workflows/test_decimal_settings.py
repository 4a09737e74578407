"""Code keeps the `decimal` context under which it was defined."""

import contextvars
import decimal
from decimal import Decimal

import pytest

import durable

pytestmark = pytest.mark.usefixtures("own_registrations")


def tax():
    return (Decimal("2.50") * Decimal("0.05")).quantize(Decimal("0.01"))


with decimal.localcontext(rounding=decimal.ROUND_HALF_UP):

    @durable.function("settings-tax-in-process", executor="process")
    def tax_in_process():
        return tax()


def taxes_of(*functions):
    @durable.workflow("settings-invoice")
    async def invoice(ctx):
        return [tax(), await ctx.side_effect("tax", tax), *[await ctx.call(function) for function in functions]]

    with decimal.localcontext(rounding=decimal.ROUND_UP), durable.open("memory:") as runtime:
        return set(map(str, runtime.submit(invoice).result(60)))


async def async_tax():
    return tax()


def test_workflow_its_side_effects_and_every_kind_of_function_keep_their_rounding():
    with decimal.localcontext(rounding=decimal.ROUND_HALF_UP):
        assert taxes_of(durable.function(tax), durable.function(async_tax), tax_in_process) == {"0.13"}


def test_context_of_the_caller_does_not_count():
    assert taxes_of(durable.function(tax)) == {"0.12"}


def test_default_context_gives_the_settings_that_the_program_has_left_alone(monkeypatch):
    with decimal.localcontext(prec=12):
        monkeypatch.setattr(decimal.DefaultContext, "rounding", decimal.ROUND_HALF_UP)
        assert taxes_of(durable.function(tax)) == {"0.13"}


def test_default_context_may_be_changed_after_a_definition(monkeypatch):
    def program():
        durable.function(tax)
        monkeypatch.setattr(decimal.DefaultContext, "rounding", decimal.ROUND_HALF_UP)
        return tax()

    assert str(contextvars.Context().run(program)) == "0.13"


def test_traps_are_kept():
    with decimal.localcontext(traps=[decimal.Inexact]), pytest.raises(durable.WorkflowFailed, match="Inexact"):
        taxes_of()


def test_run_that_began_before_release_0_14_keeps_the_default_rounding(monkeypatch):
    monkeypatch.setattr("durable.engine.executions.creation.ENCODING", 2)
    with decimal.localcontext(rounding=decimal.ROUND_HALF_UP):
        assert taxes_of(durable.function(tax), tax_in_process) == {"0.12"}
