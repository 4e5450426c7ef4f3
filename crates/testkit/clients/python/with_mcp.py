"""with_mcp.py MUSTER FILE: talks to `muster mcp` with the official MCP client.

FILE contains {"args", "env", "mode", "calls": [[TOOL, ARGUMENTS]]}. Prints the tools and the results as JSON.
"""

import asyncio
import json
import sys

from jsonschema import Draft202012Validator
from mcp import Client, MCPError, StdioServerParameters


async def call(client, name, arguments):
    try:
        result = await client.call_tool(name, arguments)
    except MCPError as error:
        return {"protocol_error": str(error)}
    assert json.loads(result.content[0].text) == result.structured_content
    assert result.is_error == ("error" in result.structured_content)
    return result.structured_content


async def session(args, env, calls, mode="auto"):
    server = StdioServerParameters(command=sys.argv[1], args=["mcp", *args], env=env)
    async with Client(server, mode=mode) as client:
        tools = (await client.list_tools()).tools
        for tool in tools:
            Draft202012Validator.check_schema(tool.input_schema)
        return {
            "tools": {tool.name: tool.annotations.read_only_hint for tool in tools},
            "results": [await call(client, *each) for each in calls],
        }


with open(sys.argv[2]) as file:
    print(json.dumps(asyncio.run(session(**json.load(file)))))
