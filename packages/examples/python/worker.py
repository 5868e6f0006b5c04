# A worker without the SDK that shares the jobs of a topic with all others in its queue. Needs: pip install grpcio-tools
import grpc, queue, sys

sys.path.append('proto')  # The .proto files of this repository.
messages, services = grpc.protos_and_services('relevo/client/v1/queues.proto')
say, Say = queue.SimpleQueue(), messages.WorkRequest
say.put(Say(subscribe={'group': 'workers', 'topics': ['messages']}, credit=1))
broker = services.QueuesStub(grpc.insecure_channel(sys.argv[1] if sys.argv[1:] else 'localhost:9093'))
for response in broker.Work(iter(say.get, None)):
    for job in response.jobs:
        print(job.value.decode(), flush=True)
        say.put(Say(acknowledgements=[{'id': job.id, 'accept': {}}], credit=1))  # Asks for one more job.
