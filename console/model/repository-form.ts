/** The kinds of backup repository that the dialogs offer, and the fields of a request for each. */

/** The repositories that need an address, by its prefix. No node has such a name. */
export const repositoryKinds = [
  { prefix: '/', title: 'A disk or directory…', example: '/mnt/usb/backups' },
  { prefix: 's3:', title: 'An S3 bucket…', example: 'https://s3.example.org/bucket' },
  { prefix: 'sftp:', title: 'An SFTP server…', example: 'user@host:/backups' },
  { prefix: 'rest:', title: 'A restic REST server…', example: 'https://host:8000/backups' },
];

/** `field` is the request's field for the name of the secret, and `base` is its default name. */
const credentials = [
  { prefix: 's3:', field: 's3_key_id_secret', base: 'AWS_ACCESS_KEY_ID', label: 'Access key ID' },
  {
    prefix: 's3:',
    field: 's3_key_secret',
    base: 'AWS_SECRET_ACCESS_KEY',
    label: 'Secret access key',
  },
  {
    prefix: 'sftp:',
    field: 'login_secret',
    base: 'BACKUP_SSH_KEY',
    label: 'Login (private SSH key)',
  },
  {
    prefix: 'rest:',
    field: 'login_secret',
    base: 'BACKUP_LOGIN',
    label: 'Login (user:password, if any)',
  },
  {
    prefix: '',
    field: 'password_secret',
    base: 'RESTIC_PASSWORD',
    label: 'Password',
  },
] as const;

export function credentialsFor(location: string): readonly (typeof credentials)[number][] {
  return credentials.filter(({ prefix }) => location.startsWith(prefix));
}

export function serverOptionsOf(
  location: string,
  region: string,
  hostKey: string,
): { readonly s3_region?: string; readonly host_key?: string } {
  return {
    ...(location.startsWith('s3:') && region !== '' && { s3_region: region }),
    ...(location.startsWith('sftp:') && { host_key: hostKey.trim() }),
  };
}
