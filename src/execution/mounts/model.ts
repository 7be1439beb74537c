/** Locations that the privileged process and the gateway have in common. */

export const stagesDirectory = '/run/muster-mounts';

export const shareSocketPattern = '^[0-9a-f]{32}$';

/** The socket on which root accepts one connection from the gateway, for sshfs or sftp-server. */
export const shareSocketPath = (name: string) => `${stagesDirectory}/${name}.sock`;
