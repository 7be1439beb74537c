/** Builds the redirect from port 443 to the console. */

/** Returns the request's URL with the console's port, or null if the request is malformed. */
export function consoleLocation(host: string, target: string, consolePort: number): string | null {
  const [, name] = /^([a-z\d.-]+|\[[a-f\d:]+\])(?::\d+)?$/i.exec(host) ?? [];
  if (name === undefined || !/^\/[!-~]*$/.test(target)) return null;
  return `https://${name}:${consolePort}${target}`;
}
