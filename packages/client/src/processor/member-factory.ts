/** Lets libraries such as streams create a `TransactionalMember`, even if they bundle their own copy of the SDK. */
import { invalidArgument } from '@relevo/client-connection/options';
import type { TransactionalMember, TransactionalMemberOptions } from './transactional-member.ts';

type MemberFactory = (options: TransactionalMemberOptions) => TransactionalMember;

const FACTORY = Symbol.for('relevo.transactionalMember');

export function setTransactionalMemberFactory(client: object, value: MemberFactory): void {
  Object.defineProperty(client, FACTORY, { value });
}

/** Returns the client's function for creating a `TransactionalMember`. Throws if `client` is not a Relevo client. */
export function transactionalMemberFactoryOf(client: object): MemberFactory {
  const factory: MemberFactory | undefined = Reflect.get(Object(client), FACTORY);
  if (factory !== undefined) return factory;
  throw invalidArgument(
    'the client',
    'the result of await Relevo.connect(…), of the same version',
    client,
  );
}
