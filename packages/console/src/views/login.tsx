import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { callApi } from '../api/call.ts';
import { basicAuthorization, storedBearerToken } from '../api/credentials.ts';
import { Field, useSubmit, type FormFields } from '../components/fields.tsx';
import { Icon } from '../components/icon.tsx';
import { useTitle } from '../components/layout.tsx';
import { EmptyState, Notice } from '../components/states.tsx';
import { LogOutNotice } from './log-out.tsx';

export function Login({ logins }: Pick<HttpRouteOutput<'describeSession'>, 'logins'>): VNode {
  const ways = logins.filter((way) => way !== 'certificate');
  const [way, setWay] = useState(ways[0]);
  const other = ways.find((candidate) => candidate !== way);
  const { onSubmit, isBusy, error } = useSubmit(way === 'password' ? withPassword : withToken);
  useTitle('Log in');
  if (way === undefined) {
    return (
      <EmptyState title="You cannot log in on this connection">
        {logins.includes('certificate') ? (
          'Install your client certificate in this browser, and reload.'
        ) : (
          <>
            Passwords need TLS. Add <code>http:SASL_SSL</code> to{' '}
            <code>listener.security.protocol.map</code>, and use https.
          </>
        )}
      </EmptyState>
    );
  }
  return (
    <form class="card stack" onSubmit={onSubmit}>
      <h1 class="brand">
        <Icon name="logo" />
        Log in to Relevo
      </h1>
      <p class="muted">The cluster at {location.host}</p>
      <LogOutNotice />
      {way === 'password' ? (
        <>
          <Field label="User" name="user" autocomplete="username" required />
          <Field
            label="Password"
            name="password"
            type="password"
            autocomplete="current-password"
            required
          />
        </>
      ) : (
        <Field
          label="Token"
          name="token"
          rows={5}
          hint="A JWT from your identity provider."
          required
        />
      )}
      {error && <Notice tone="bad">{error}</Notice>}
      <button class="primary" aria-busy={isBusy}>
        Log in
      </button>
      {other && (
        <button type="button" onClick={() => setWay(other)}>
          Use a {other} instead
        </button>
      )}
    </form>
  );
}

async function withPassword(fields: FormFields): Promise<void> {
  const headers = { Authorization: basicAuthorization(fields('user'), fields('password')) };
  storedBearerToken.set((await callApi('createSession', {}, { headers })).token);
}

async function withToken(fields: FormFields): Promise<void> {
  const pasted = fields('token').replace(/^\s*Bearer\s|[^!-~]/g, '');
  const { session } = await callApi(
    'describeSession',
    {},
    { headers: { Authorization: `Bearer ${pasted}` } },
  );
  if (session === undefined) throw new Error('The token was not accepted. It may have expired.');
  storedBearerToken.set(pasted);
}
