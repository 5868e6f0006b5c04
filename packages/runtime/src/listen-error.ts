/** Says why a listener could not be opened, and what to do. */
export function listenFailureError(address: string, error: Error): Error {
  const what = `cannot listen on ${address}`;
  const options = { cause: error };
  if (error.message.includes('EADDRINUSE')) {
    const hint = 'stop the process that uses it, or choose another port';
    return new Error(`${what}: the port is in use; ${hint}`, options);
  }
  if (error.message.includes('EADDRNOTAVAIL')) {
    return new Error(`${what}: no network interface of this machine has this address`, options);
  }
  if (error.message.includes('EACCES')) {
    return new Error(`${what}: permission denied; choose a port above 1023`, options);
  }
  return new Error(`${what}: ${error.message}`, options);
}
