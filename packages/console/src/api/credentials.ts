import { Store } from '../lib/store.ts';

const STORAGE_KEY = 'relevo.token';

/** The Bearer token, or nothing. It lasts as long as the tab. */
export const token = new Store(sessionStorage.getItem(STORAGE_KEY) ?? '');
token.subscribe(() => sessionStorage.setItem(STORAGE_KEY, token.value));

/** Whether the user logs in with a client certificate. Cross-origin requests must then ask to send it. */
export const usesCertificate = new Store(false);

export const basic = (user: string, password: string): string =>
  `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;
