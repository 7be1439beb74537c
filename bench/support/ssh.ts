/** An SSH server for the peers of benchmarks, which listens on no port. It needs root. */

/**
 * Returns a client configuration for the key pair `key` in a directory. sshd serves one connection on its
 * standard streams, and a private /run holds the directory that it needs.
 */
export const sshConfig = (directory: string): string => `IdentityFile ${directory}/key
UserKnownHostsFile /dev/null
StrictHostKeyChecking no
ProxyCommand unshare --mount sh -c 'mount -t tmpfs tmpfs /run && mkdir -m 755 /run/sshd && \
exec /usr/sbin/sshd -i -f /dev/null -h ${directory}/key -o StrictModes=no -o AuthorizedKeysFile=${directory}/key.pub'
`;
