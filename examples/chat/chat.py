"""Sends a prompt to an OpenAI-compatible endpoint, and prints the reply as it is generated.

The environment variables OPENAI_BASE_URL and OPENAI_API_KEY select the endpoint.
"""

import argparse
import json
import os
import ssl
import sys
from urllib.error import HTTPError, URLError
from urllib.request import Request, urlopen

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("model")
parser.add_argument("prompt")
parser.add_argument("--cacert", help="CA certificate to trust instead of the system's")
parser.add_argument("--max-tokens", type=int, default=64)
args = parser.parse_args()

for name in ("OPENAI_BASE_URL", "OPENAI_API_KEY"):
    if name not in os.environ:
        parser.error(f"set the environment variable {name}")

body = {
    "model": args.model,
    "messages": [{"role": "user", "content": args.prompt}],
    "max_completion_tokens": args.max_tokens,
    "temperature": 0,
    "stream": True,
}
request = Request(
    f"{os.environ['OPENAI_BASE_URL']}/chat/completions",
    json.dumps(body).encode(),
    {"Authorization": f"Bearer {os.environ['OPENAI_API_KEY']}", "Content-Type": "application/json"},
)
try:
    response = urlopen(request, context=ssl.create_default_context(cafile=args.cacert))
except HTTPError as error:
    sys.exit(f"The request failed with status {error.code}: {error.read().decode()}")
except URLError as error:
    sys.exit(f"Cannot connect to {request.full_url}: {error.reason}")

print(f"{args.model}: ", end="")
for line in response:
    if line.startswith(b"data: {"):
        event = json.loads(line.removeprefix(b"data: "))
        if "error" in event:
            sys.exit(f"The server reported an error: {event['error']}")
        for choice in event["choices"]:
            print(choice["delta"].get("content") or "", end="", flush=True)
print()
