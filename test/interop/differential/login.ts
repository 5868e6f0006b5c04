/** Logs a raw connection in: the admin with PLAIN, and other users with SCRAM-SHA-256. */
import { createHash, createHmac, pbkdf2Sync, randomUUID } from 'node:crypto';
import { SaslAuthenticateApi, SaslHandshakeApi } from '@relevo/kafka-protocol/gen/apis';
import type { KafkaConnection } from '../../lib/kafka-connection.ts';
import { ADMIN } from '../../lib/secure-files.ts';

const salt = Buffer.from('the salt of all users');
const iterations = 4096;
export const PASSWORD = 'the password of all users';
const saltedPassword = pbkdf2Sync(PASSWORD, salt, iterations, 32, 'sha256');

/** For AlterUserScramCredentials. */
export const CREDENTIAL = { mechanism: 1, iterations, salt, saltedPassword };
export const PLAIN_LOGIN = `\0${ADMIN.username}\0${ADMIN.password}`;

export async function logIn(connection: KafkaConnection, user: string): Promise<void> {
  const say = async (text: string): Promise<string> => {
    const answer = await connection.call(SaslAuthenticateApi, { authBytes: Buffer.from(text) });
    if (answer.errorCode !== 0) throw new Error(`${user} cannot log in: ${answer.errorMessage}`);
    return Buffer.from(answer.authBytes).toString();
  };
  const isAdmin = user === ADMIN.username;
  await connection.call(SaslHandshakeApi, { mechanism: isAdmin ? 'PLAIN' : 'SCRAM-SHA-256' });
  await (isAdmin ? say(PLAIN_LOGIN) : exchangeScram(user, say));
}

/** The two steps of SCRAM-SHA-256, for a user with `CREDENTIAL`. `say` returns the broker's answer, or throws its refusal. */
export async function exchangeScram(
  user: string,
  say: (text: string) => Promise<string>,
): Promise<void> {
  const first = `n=${user},r=${randomUUID()}`;
  const challenge = await say(`n,,${first}`);
  const last = `c=biws,${challenge.split(',')[0]}`;
  const key = createHmac('sha256', saltedPassword).update('Client Key').digest();
  const signature = createHmac('sha256', createHash('sha256').update(key).digest())
    .update([first, challenge, last].join())
    .digest();
  const proof = Buffer.from(key.map((byte, at) => byte ^ signature.readUInt8(at)));
  await say(`${last},p=${proof.toString('base64')}`);
}
