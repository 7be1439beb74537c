/** Parses the address of an SFTP repository. */

/** Takes `USER@HOST:PATH` or `//USER@HOST[:PORT]/PATH`, like restic. No field can be an option of ssh. */
export function parseSftp(location: string) {
  const [, user, host, port, path] =
    /^\/\/(\w[\w.-]*)@(\w[\w.-]*|\[[\da-f:]+\])(?::(\d{1,5}))?\/(\S+)$/.exec(location) ??
    /^(\w[\w.-]*)@(\w[\w.-]*):()(\S+)$/.exec(location) ??
    [];
  if (!user || !host || !path) return undefined;
  return { user, host: host.replace(/[[\]]/g, ''), port: port || '22', path };
}
