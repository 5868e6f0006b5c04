/**
 * All clients open a TLS connection and log in at once, and do so again when the last one is served. Kafka's protocol
 * and gRPC use SCRAM. HTTP and MQTT have none, so they send the password.
 */
import { randomUUID } from 'node:crypto';
import { connect } from 'node:http2';
import { createSecureContext, type SecureContext } from 'node:tls';
import { LoginService } from '@relevo/rpc/gen/client/security';
import { generate } from 'mqtt-packet';
import { PASSWORD, exchangeScram, logIn } from '../../../interop/differential/login.ts';
import { KafkaConnection } from '../../../lib/kafka-connection.ts';
import type { Protocol } from '../rows.ts';
import { USER } from '../site.ts';
import { eachClient, type Load } from './load.ts';
import { disconnect, grpcCall, grpcFrame, httpCall, mqttPipeline, sizeOf } from './wires.ts';

export const logins: Load = async (order, tally) => {
  const tls = createSecureContext({ ca: order.ca });
  const login = (address: string): Promise<void> =>
    tally.insist(() => LOGINS[order.protocol](address, tls));
  await Promise.all(order.addresses.map(login));
  return () =>
    tally.rounds(async () => {
      await eachClient(order, login);
    });
};

const LOGINS: Record<Protocol, (address: string, tls: SecureContext) => Promise<void>> = {
  async kafka(address, secureContext) {
    const connection = await KafkaConnection.open(address, { secureContext });
    await logIn(connection, USER).finally(() => connection.close());
  },
  async grpc(address, secureContext) {
    // The call reports the errors of its session.
    const session = connect(`https://${address}`, { secureContext }).on('error', () => undefined);
    const call = grpcCall(session, 'Login/Authenticate');
    const answers: AsyncIterator<Buffer> = call[Symbol.asyncIterator]();
    const { request, response } = LoginService.authenticate;
    await exchangeScram(USER, async (text) => {
      call.write(
        grpcFrame(request.encode({ mechanism: 'SCRAM-SHA-256', token: Buffer.from(text) })),
      );
      const answer = await answers.next();
      if (answer.done === true) throw new Error('the broker has ended the login');
      return Buffer.from(response.decode(answer.value.subarray(5)).token).toString();
    }).finally(() => session.destroy());
  },
  async http(address, tls) {
    const call = { method: 'POST', path: '/v1/session', auth: `${USER}:${PASSWORD}`, tls };
    await httpCall(address, call).then(sizeOf);
  },
  async mqtt(address, tls) {
    const pipeline = mqttPipeline(
      address,
      { clientId: randomUUID(), username: USER, password: Buffer.from(PASSWORD) },
      tls,
    );
    await pipeline.ask(generate({ cmd: 'pingreq' }));
    disconnect(pipeline);
  },
};
