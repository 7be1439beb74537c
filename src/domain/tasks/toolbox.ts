/** The programs that a node provides on demand inside a container, for an image that has no `sh` or `tar`. */

/** A read-only mount. It is empty until a command starts with `toolboxLoader`. */
export const toolboxMount = '/dev/.muster';
const tools = `${toolboxMount}/tools`;
export const toolboxLoader = `${tools}/ld.so`;

/** Starts a shell whose PATH has only the programs of fill-toolbox.sh. */
export const toolboxShell: readonly string[] = [
  ...[toolboxLoader, '--library-path', tools, `${tools}/sh`, '-c'],
  `LD_LIBRARY_PATH=${tools} exec ${tools}/bin/env -i LD_LIBRARY_PATH=${tools} PATH=${tools}/bin sh "$@"`,
  'sh',
];

/** The directories in which distributions install OpenSSH's `sftp-server`. */
export const sftpServerPath = '/usr/lib/openssh:/usr/libexec/openssh:/usr/lib/ssh:/usr/libexec';
