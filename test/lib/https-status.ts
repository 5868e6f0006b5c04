import { get } from 'node:https';

/** The status of a GET that trusts only `ca`. `auth`: `user:password`. */
export const httpsStatus = (
  url: string,
  ca: string | undefined,
  auth?: string,
): Promise<number | undefined> =>
  new Promise((resolve, reject) => {
    get(url, { ca, auth, agent: false }, (response) => resolve(response.resume().statusCode)).on(
      'error',
      reject,
    );
  });
