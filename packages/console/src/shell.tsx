import { ANONYMOUS_USER_NAME } from '@relevo/base/rights';
import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import type { VNode } from 'preact';
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import { storedBearerToken } from './api/credentials.ts';
import { clusterRight, topicRight, useHasRight, type ConsoleLoginSession } from './api/rights.ts';
import { Overlays } from './components/dialog.tsx';
import { Icon } from './components/icon.tsx';
import type { ChildrenProps } from './components/props.ts';
import { usePath } from './lib/router.ts';
import { toggleTheme } from './lib/theme.ts';
import { logOut } from './views/log-out.tsx';

export function ConsoleShell({
  session,
  isConnected,
  children,
}: ChildrenProps & { session: ConsoleLoginSession; isConnected: boolean }): VNode {
  const main = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    // If navigating has removed the focused link from the page, focus the main content instead.
    if (document.activeElement === document.body) main.current?.focus({ preventScroll: true });
  }, [usePath().join('/')]);
  useEffect(() => {
    addEventListener('keydown', focusFilter);
    return () => removeEventListener('keydown', focusFilter);
  }, []);
  return (
    <div class="shell">
      <header class="sidebar">
        <a class="skip" href="#main">
          Skip to the content
        </a>
        <a class="brand" href="/">
          <Icon name="logo" />
          Relevo<small>{session.version}</small>
        </a>
        <p class="cluster-name">
          <small>Cluster</small> <b>{session.clusterId}</b>
        </p>
        <Sections />
        <div class="session">
          <div>
            {session.user !== ANONYMOUS_USER_NAME && (
              <p>
                <b>{session.user}</b>
              </p>
            )}
            <p role="status" class={`key ${isConnected ? 'good' : 'bad'}`}>
              {isConnected ? `Via broker ${session.broker}` : 'No connection'}
            </p>
          </div>
          <button aria-label="Switch the theme" title="Switch the theme" onClick={toggleTheme}>
            <Icon name="theme" />
          </button>
          {storedBearerToken.value !== '' && (
            <button
              aria-label="Log out"
              title="Log out"
              onClick={() => void logOut(storedBearerToken.value)}
            >
              <Icon name="leave" />
            </button>
          )}
        </div>
      </header>
      <main id="main" ref={main} tabIndex={-1}>
        {children}
      </main>
      <Overlays />
    </div>
  );
}

function Sections(): VNode {
  const seesCluster = useHasRight(clusterRight('describe')).data;
  const [current = seesCluster ? 'cluster' : 'topics'] = usePath();
  const sections = [
    ['cluster', 'Cluster', seesCluster],
    ['topics', 'Topics', true],
    ['registry', 'Schemas', true],
    ['groups', 'Groups', true],
    ['queues', 'Queues', true],
    ['streams', 'Streams', true],
    ['pipelines', 'Pipelines', true],
    ['transactions', 'Transactions', true],
    ['mqtt', 'MQTT', seesCluster],
    [
      'operations',
      'Operations',
      useHasRight(clusterRight('describe'), clusterRight('describeConfigs')).data,
    ],
    [
      'security',
      'Security',
      useHasRight(clusterRight('describe'), topicRight('read', AUDIT_TOPIC)).data,
    ],
  ] as const;
  return (
    <nav aria-label="Sections">
      {sections.map(
        ([name, label, isShown]) =>
          isShown && (
            <a
              href={name === 'cluster' ? '/' : `/${name}`}
              aria-current={name === current && 'page'}
            >
              <Icon name={name} />
              {label}
            </a>
          ),
      )}
    </nav>
  );
}

function focusFilter(event: KeyboardEvent): void {
  const filter = document.querySelector<HTMLElement>('input[type=search]');
  if (
    event.key !== '/' ||
    filter === null ||
    document.activeElement?.matches('input, textarea, select')
  )
    return;
  event.preventDefault();
  filter.focus();
}
