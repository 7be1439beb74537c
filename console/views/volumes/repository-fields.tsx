/** The fields that select a backup repository and take its credentials, which are stored as secrets. */

import { useSignal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { invalidField } from '../../../src/lib/errors.ts';
import { type BackupChoices, TypedSecrets } from '../../api/backups.ts';
import { type FieldValue, SelectField, TextField } from '../../components/form.tsx';
import { secretChoices } from '../../model/backup-form.ts';
import { sanitise } from '../../model/format.ts';
import { credentialsFor, repositoryKinds, serverOptionsOf } from '../../model/repository-form.ts';

type RepositoryOptions = NonNullable<BackupChoices['backups'][number]['options']>;

/** The options of a repository that is in use. A node has a separate repository for each application. */
function knownOptions({ backups }: BackupChoices, name: string, location: string) {
  const users = backups.filter(({ to, options }) => to === location && options);
  const isShared = location.includes(':') || name === '';
  return (users.find((it) => it.name === name) ?? (isShared ? users[0] : undefined))?.options;
}

/**
 * @param purpose `to` for a backup, and `from` for a restore.
 * @param name The application, or an empty string.
 * @param fixed The repository of a saved backup, of which only the credentials can change.
 */
export function useRepository(
  choices: BackupChoices,
  purpose: 'to' | 'from',
  name: string,
  fixed?: string,
) {
  const typedSecrets = useMemo(() => new TypedSecrets(), []);
  const values = useSignal<Readonly<Record<string, string>>>({});
  const bind = (key: string, initial = ''): FieldValue => ({
    get value() {
      return values.value[key] ?? initial;
    },
    set value(text) {
      values.value = { ...values.value, [key]: text };
    },
  });
  const isNew = purpose === 'to' && fixed === undefined;
  const dataNode = choices.applications.find((it) => it.name === name)?.node;
  const nodes = choices.nodes.map((it) => it.name);
  const isFree = (to: string) =>
    !(isNew && choices.backups.some((it) => it.name === name && it.to === to));
  const used = choices.backups.map(({ to }) => to).filter((to) => to.includes(':'));
  const listed = [...new Set([...nodes, ...used])].filter(isFree);
  const managed = choices.nodes.filter((it) => it.mode === 'managed' && isFree(it.name));
  const preferred = managed.find((it) => it.name !== dataNode) ?? managed[0];
  const choice = bind('choice', fixed ?? preferred?.name ?? '/');
  const kind = repositoryKinds.find(({ prefix }) => prefix === choice.value);
  const isDirectory = choice.value === '/';
  const node = bind('node', nodes.find((it) => it === dataNode) ?? nodes[0]);
  const address = bind(`address ${choice.value}`);
  const repeated = bind('repeated');
  const location = (isDirectory ? `${node.value}:` : choice.value) + address.value.trim();
  const known = knownOptions(choices, name, location);
  const bindOption = (field: keyof RepositoryOptions, initial?: string) =>
    bind(`${field} ${known ? location : choice.value}`, known ? known[field] : initial);
  const region = bindOption('s3_region');
  const hostKey = bindOption('host_key');
  const isS3 = location.startsWith('s3:');
  const isSftp = location.startsWith('sftp:');
  const needed = credentialsFor(location).map((it) => {
    const secrets = secretChoices(it.base, choices.secrets, choices.actor);
    // Unlike a key, a REST login is sent to the server, which may not be the one that it belongs to.
    const secret = bindOption(it.field, it.prefix === 'rest:' ? '' : secrets.preferred);
    const isRepeated = isNew && it.prefix === '' && secret.value === '';
    const saved = [...new Set([known?.[it.field] ?? [], secrets.saved].flat())];
    return { ...it, saved, secret, typed: bind(it.base), isRepeated };
  });

  /** Stores the credentials that were typed, and sends a request with their names. */
  async function send<Result>(request: (options: RepositoryOptions) => Promise<Result>) {
    if (isDirectory && !address.value.trim().startsWith('/'))
      throw invalidField(purpose, { details: 'the directory must begin with /' });
    if (needed.some((it) => it.isRepeated && it.typed.value !== repeated.value))
      throw invalidField('repeated', { details: 'the passwords differ' });
    await typedSecrets.discard();
    try {
      const names: Record<string, string> = {};
      for (const { field, base, secret, typed } of needed) {
        if (secret.value !== '') names[field] = secret.value;
        else if (typed.value !== '') names[field] = await typedSecrets.create(base, typed.value);
      }
      return await request({
        ...names,
        ...serverOptionsOf(location, region.value, hostKey.value),
      });
    } catch (error) {
      await typedSecrets.discard();
      throw error;
    }
  }

  const placeFields = fixed === undefined && (
    <>
      <SelectField
        label={purpose === 'to' ? 'Destination' : 'Location'}
        value={choice}
        options={[
          ...listed.map((it) => [it, sanitise(nodes.includes(it) ? `Node ${it}` : it)] as const),
          ...repositoryKinds.map(({ prefix, title }) => [prefix, title] as const),
        ]}
      />
      {isNew && location === dataNode && (
        <small class="warning">
          The data is on this node too, so this backup would not survive the loss of its disk.
        </small>
      )}
      {isDirectory && (
        <SelectField label="On node" value={node} options={nodes.map((it) => [it, it])} />
      )}
      {kind && (
        <TextField
          label={isDirectory ? 'Directory' : 'Address'}
          name={purpose}
          value={address}
          placeholder={kind.example}
        />
      )}
    </>
  );
  const serverFields = (
    <>
      {isS3 && (
        <TextField label="Region (optional)" name="s3_region" value={region} required={false} />
      )}
      {isSftp && (
        <TextField
          label="Host key"
          name="host_key"
          value={hostKey}
          placeholder="ssh-ed25519 AAAA…"
          hint="The public key of the server."
        />
      )}
    </>
  );
  const credentialFields = needed.map(
    ({ base, prefix, label, saved, secret, typed, isRepeated }) => (
      <div key={base}>
        {saved.length > 0 && (
          <SelectField
            label={label}
            value={secret}
            options={[
              ...saved.map((it) => [it, `Use the saved one (${it})`] as const),
              ['', 'Enter another…'],
            ]}
          />
        )}
        {secret.value === '' && (
          <TextField
            label={saved.length > 0 ? `${label} to save` : label}
            value={typed}
            required={prefix !== 'rest:' || known?.login_secret !== undefined}
            autocomplete="new-password"
            {...(prefix === 'sftp:' ? { rows: 3 } : { type: 'password' })}
          />
        )}
        {isRepeated && (
          <TextField
            label="Repeat the password"
            name="repeated"
            type="password"
            autocomplete="new-password"
            value={repeated}
            hint="It encrypts your backups, and Muster saves it. Keep a copy elsewhere: you need it if the cluster is lost."
          />
        )}
      </div>
    ),
  );
  return { location, fields: [placeFields, serverFields, credentialFields], send, typedSecrets };
}
