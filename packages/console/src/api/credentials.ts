import { ObservableValue } from '../lib/observable-value.ts';

const STORAGE_KEY = 'relevo.token';

/** The Bearer token, or nothing. It lasts as long as the tab. */
export const storedBearerToken = new ObservableValue(sessionStorage.getItem(STORAGE_KEY) ?? '');
storedBearerToken.subscribe(() => sessionStorage.setItem(STORAGE_KEY, storedBearerToken.value));

/** Whether the user logs in with a client certificate. Cross-origin requests must then ask to send it. */
export const usesCertificate = new ObservableValue(false);

export const basicAuthorization = (user: string, password: string): string =>
  `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;
