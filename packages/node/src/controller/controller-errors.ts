/**
 * Creates and recognizes NOT_CONTROLLER errors, which name the active controller if it is known.
 */
import { ApiError, ERROR_CODE_TABLE } from '@relevo/base/errors';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import { ErrorDetailCodec } from '@relevo/rpc/gen/common/errors';
import type { ControllerInfo } from '../metadata/metadata-publisher.ts';

export function notControllerError(known: ControllerInfo | undefined): RpcError {
  const detail = ErrorDetailCodec.encode({
    code: ERROR_CODE_TABLE.NOT_CONTROLLER.number,
    currentLeader:
      known === undefined
        ? undefined
        : { brokerId: known.id, leaderEpoch: NO_LEADER_EPOCH, address: known.address },
  });
  const where =
    known === undefined ? 'none is known here' : `it is node ${known.id} at ${known.address}`;
  const message = `this node is not the active controller (${where})`;
  return new RpcError(ERROR_CODE_TABLE.NOT_CONTROLLER.status, message, {
    code: 'NOT_CONTROLLER',
    detail,
  });
}

/**
 * Whether the error is NOT_CONTROLLER, in either form: the RpcError of a standby controller, which
 * names the active one, or the ApiError for a metadata change that Raft has dropped.
 */
export const isNotController = (error: unknown): boolean =>
  (error instanceof ApiError || error instanceof RpcError) && error.code === 'NOT_CONTROLLER';

/** Returns the active controller's address from a NOT_CONTROLLER error, or undefined if the error has none. */
export function controllerHint(error: unknown): string | undefined {
  if (!(error instanceof RpcError) || error.code !== 'NOT_CONTROLLER') return undefined;
  if (error.detail === undefined) return undefined;
  const address = ErrorDetailCodec.decode(error.detail).currentLeader?.address;
  return address === '' ? undefined : address;
}
