/**
 * A complete door for a toy protocol, on services alone. Requests and answers are lines of text:
 *
 *     PUT topic key value    OK partition offset
 *     JOIN group topic       GOT delivery value, for each record that the group gives this client
 *     DONE delivery          nothing; that record and the earlier ones are committed
 *
 * Any request can be answered with `ERR code`.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import type { Listener, Socket, SocketEvents, Sockets } from '@relevo/base/ports';
import type { NodeComponent } from '@relevo/node/component';
import type { BrokerParts } from '#compiled/node-types';

type Services = Pick<BrokerParts, 'relay' | 'groupConsumers'>;

export function lineDoor(address: string, sockets: Sockets, services: Services): NodeComponent {
  let listener: Listener | undefined;
  return {
    name: 'lines',
    start: async () => {
      listener = await sockets.listen(address, (socket) => serve(socket, services));
    },
    stop: () => listener?.close(0),
  };
}

function serve(socket: Socket, { relay, groupConsumers }: Services): SocketEvents {
  const caller = {
    principal: ANONYMOUS_PRINCIPAL,
    listener: '',
    address: socket.peer,
    clientId: '',
    protocol: 'lines',
  };
  const say = (line: string): boolean => socket.send([utf8Encode(`${line}\n`)]);
  const fail = (error: unknown): void =>
    void say(`ERR ${error instanceof ApiError ? error.code : 'UNKNOWN_SERVER_ERROR'}`);
  let member: ReturnType<Services['groupConsumers']['consume']> | undefined;

  async function handle([verb, first = '', second = '', third = '']: string[]): Promise<void> {
    if (verb === 'PUT') {
      const records = [{ key: utf8Encode(second), value: utf8Encode(third) }];
      const [receipt] = await relay.send(caller, { topic: first, records });
      say(`OK ${receipt?.partition} ${receipt?.offset}`);
    } else if (verb === 'JOIN' && member === undefined) {
      const request = { group: first, topics: [second], start: 'earliest', maxRecords: 1 } as const;
      member = groupConsumers.consume(caller, request, {
        deliver: ({ delivery, records: [record] }) =>
          say(`GOT ${delivery} ${utf8Decode(record?.value ?? new Uint8Array(0))}`),
        end: fail,
      });
    } else if (verb === 'DONE' && member !== undefined) member.processed(Number(first));
    else throw new ApiError('INVALID_REQUEST', `unexpected ${verb}`);
  }

  return {
    onBytes: inLines((line) => void handle(line.split(' ')).catch(fail)),
    onDrain: () => member?.drained(),
    onEnd: () => member?.stop(),
  };
}

/** Splits a stream of ASCII into lines. */
export function inLines(onLine: (line: string) => void): (bytes: Uint8Array) => void {
  let rest = '';
  return (bytes) => {
    const lines = (rest + utf8Decode(bytes)).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) onLine(line);
  };
}
