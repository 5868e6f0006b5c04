/** Internal: lets Relevo's libraries get a `TransactionalMember` from a client, even of another copy of the SDK. */
import { invalid } from '../options.ts';
import type { TransactionalMember, TransactionalMemberOptions } from './transactional-member.ts';

type MemberFactory = (options: TransactionalMemberOptions) => TransactionalMember;

const FACTORY = Symbol.for('relevo.transactionalMember');

export function setMemberFactory(client: object, value: MemberFactory): void {
  Object.defineProperty(client, FACTORY, { value });
}

/** Throws INVALID_ARGUMENT. */
export function memberFactoryOf(client: object): MemberFactory {
  const factory: MemberFactory | undefined = Reflect.get(Object(client), FACTORY);
  if (factory !== undefined) return factory;
  throw invalid('the client', 'the result of await Relevo.connect(…), of the same version', client);
}
