import type { CallContext } from '@relevo/base/ports';
import type { Caller } from '../../services/caller.ts';

export const grpcCaller = ({ principal, listener, address }: CallContext): Caller => ({
  principal,
  listener,
  address,
  clientId: '',
  protocol: 'grpc',
});
