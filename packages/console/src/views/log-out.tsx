/** Logging out. The tab forgets its token at once, and the login page tells whether the cluster has ended it. */
import type { VNode } from 'preact';
import { ApiError, asError, callApi } from '../api/call.ts';
import { storedBearerToken } from '../api/credentials.ts';
import { Notice } from '../components/states.tsx';
import { ObservableValue, useObservableValue } from '../lib/observable-value.ts';

type LogOut =
  | { readonly kind: 'ending' | 'ended' }
  | { readonly kind: 'failed'; readonly why: string; readonly token: string };

const lastLogOut = new ObservableValue<LogOut | undefined>(undefined);
storedBearerToken.subscribe(() => lastLogOut.set(undefined));

export async function logOut(token: string): Promise<void> {
  storedBearerToken.set('');
  const ending = { kind: 'ending' } as const;
  lastLogOut.set(ending);
  let outcome: LogOut = { kind: 'ended' };
  try {
    await callApi('deleteSession', {}, { headers: { Authorization: `Bearer ${token}` } });
  } catch (error) {
    // A token that is refused has ended already.
    if (!(error instanceof ApiError && error.status === 401))
      outcome = { kind: 'failed', why: asError(error).message, token };
  }
  if (lastLogOut.value === ending) lastLogOut.set(outcome);
}

export function LogOutNotice(): VNode | null {
  const last = useObservableValue(lastLogOut);
  if (last === undefined) return null;
  if (last.kind === 'failed')
    return (
      <>
        <Notice tone="bad">
          Only this tab is logged out. Other tabs and the token may still work: {last.why}
        </Notice>
        <button type="button" onClick={() => void logOut(last.token)}>
          Try again
        </button>
      </>
    );
  return <p role="status">{last.kind === 'ended' ? 'You are logged out.' : 'Logging out…'}</p>;
}
