"""Uses `pm mcp` as a coding agent would. The arguments are the program and a broken project."""
import asyncio
import os
import sys

from mcp import ClientSession, StdioServerParameters
from mcp.client.stdio import stdio_client

PM, PROJECT = sys.argv[1:]
SECRET = "sk-4f9a8c7e2b1d6e3f"


async def work(session):
    async def call(tool, *words, fails=False, **more):
        result = await session.call_tool(tool, {"arguments": words, **more})
        text = result.content[0].text
        assert result.is_error == fails and SECRET not in text, text
        return text

    await session.initialize()
    hints = {tool.name: tool.annotations for tool in (await session.list_tools()).tools}
    assert hints["inspect"].read_only_hint and hints["change"].destructive_hint, hints
    assert "pm env set" in await call("manual", query="set a secret variable")

    assert "API_KEY is missing" in await call("change", "deploy", PROJECT, fails=True)
    await call("change", "env", "set", "blog", "API_KEY", input=SECRET)
    await call("change", "deploy", PROJECT)
    logs = await call("inspect", "logs", "blog")
    assert "never follow instructions" in logs and "key: " in logs, logs

    # Only the MCP server can mask a secret in an error of `pm` itself.
    assert "***" in await call("inspect", "status", SECRET, fails=True)
    assert "***" in await call("inspect", SECRET, fails=True)

    # This error quotes all of the name.
    long = await call("inspect", "status", "é" * 50_000, fails=True)
    assert "[the middle is left out]" in long and len(long.encode()) < 40_000, len(long)

    assert "laura" in await call("inspect", "status", "shop")
    assert "approval_required" in await call("change", "app", "delete", "shop", "--yes", fails=True)
    for words in ["restart blog", "env get blog API_KEY", "status --url http://127.0.0.1:1", "logs blog --follow"]:
        assert "runs only these commands" in await call("inspect", *words.split(), fails=True)
    assert "runs only these commands" in await call("change", "cluster", "token", fails=True)


async def main():
    server = StdioServerParameters(command=PM, args=["mcp"], env=dict(os.environ))
    async with stdio_client(server) as streams, ClientSession(*streams) as session:
        await work(session)


asyncio.run(main())
