"""Uses `pm mcp` with the applications site-0 to site-29, of which the first is protected.

The arguments are the program and a project named `slow` that never becomes ready.
"""
import asyncio
import contextlib
import json
import os
import sys

from mcp import ClientSession, StdioServerParameters
from mcp.client.stdio import stdio_client

PM, SLOW_PROJECT = sys.argv[1:]
SECRET = "made-up-4f9a8c7e2b1d6e3f"


async def call(session, tool, *words, fails=False):
    result = await session.call_tool(tool, {"arguments": words})
    text = result.content[0].text
    assert result.is_error == fails and SECRET not in text and len(text) < 40_000, text
    return json.loads(text.split("\n", 1)[1])


async def status_names_every_application(session):
    summary = (await call(session, "inspect", "status"))["output"]
    assert {f"site-{number}" for number in range(30)} <= set(summary.split()), summary
    assert len(summary) < 8_000, summary
    full = (await call(session, "inspect", "status", "--format", "json"))["output"]
    assert len(full) == 30 or "too large" in full, full


async def changes_name_their_points(session):
    for words in [[f"API_KEY={SECRET}", "LEVEL=debug"], [f"DB=postgres://me:{SECRET}@db.test", "--format=json"]]:
        result = await call(session, "change", "env", "set", "site-0", *words)
        assert "pm protect site-0 --restore" in result["points"][0], result


async def references_are_not_stored_as_secrets(session):
    await call(session, "change", "env", "set", "site-0", "TOKEN_ISSUER=${{app.url}}")
    mixed = "HOOK=${{app.url}}?token=" + SECRET
    await call(session, "change", "env", "set", "site-0", mixed)
    listed = (await call(session, "inspect", "env", "list", "site-0"))["output"]
    assert "HOOK" in listed and "?token=" not in listed, listed


async def secrets_of_earlier_conversations_stay_hidden(session):
    listed = (await call(session, "inspect", "env", "list", "site-0"))["output"]
    assert all(text in listed for text in ["API_KEY", "debug", "${{app.url}}"]), listed


async def job_of_a_cancelled_deployment_continues(session):
    async def jobs():
        listed = await call(session, "inspect", "job", "list", "--limit=1", "--format=json")
        return [job for job in listed["output"] if job["application_name"] == "slow"]

    deployment = asyncio.create_task(call(session, "change", "deploy", SLOW_PROJECT))
    while not await jobs():
        assert not deployment.done(), deployment.result()
    await session.send_ping()
    assert deployment.cancel(), "the ping waited for the deployment"
    with contextlib.suppress(asyncio.CancelledError):
        await deployment

    [job] = await jobs()
    assert job["state"] in ("waiting", "running"), job
    await call(session, "change", "job", "abort", str(job["id"]))


async def main():
    server = StdioServerParameters(command=PM, args=["mcp"], env=dict(os.environ))
    for conversation in [
        status_names_every_application,
        changes_name_their_points,
        references_are_not_stored_as_secrets,
        secrets_of_earlier_conversations_stay_hidden,
        job_of_a_cancelled_deployment_continues,
    ]:
        async with stdio_client(server) as streams, ClientSession(*streams) as session:
            await session.initialize()
            await asyncio.wait_for(conversation(session), 180)


asyncio.run(main())
