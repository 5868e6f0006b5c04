"""One call with grpcio, printed as JSON. Arguments: the broker, Produce/Send or Fetch/Consume, the request, the header."""
import json
import os
import sys

import grpc
from google.protobuf.json_format import MessageToJson, Parse

address, path, request, header = sys.argv[1:]
service, method = path.split("/")
login = json.loads(os.environ["LOGIN"])
sys.path.append("proto")
messages, services = grpc.protos_and_services(f"relevo/client/v1/{service.lower()}.proto")
tls = grpc.ssl_channel_credentials(*(login[name].encode() for name in ("ca", "key", "cert") if name in login))
call = getattr(getattr(services, f"{service}Stub")(grpc.secure_channel(address, tls)), method)
answer = call(Parse(request, getattr(messages, f"{method}Request")()), metadata=[("authorization", header)] if header else [])
for message in answer if method == "Consume" else [answer]:
    print(MessageToJson(message))
