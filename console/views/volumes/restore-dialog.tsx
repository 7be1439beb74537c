/**
 * The dialog that restores an application. Its steps are the repository (unless it is known), the date, the
 * plan, and the progress with the result. An undo takes the same steps, with a fixed date.
 */

import { useSignal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import { choiceText } from '../../../src/apps/backups/model/restore-text.ts';
import type { OutputOf } from '../../../src/client/client.ts';
import type { AccessItem } from '../../../src/domain/changes/allow.ts';
import { MusterError } from '../../../src/lib/errors.ts';
import { type ApiError, request, toApiError } from '../../api/api.ts';
import { type Backup, type BackupChoices, loadBackupChoices } from '../../api/backups.ts';
import { Approvals } from '../../components/approvals.tsx';
import { Dialog } from '../../components/dialog.tsx';
import { bindField, Checkbox, Form, SelectField, TextField } from '../../components/form.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Summary } from '../../components/summary.tsx';
import { itemsOf, type RestoreInput } from '../../model/backup-form.ts';
import { ago, exactTime, sanitise, size } from '../../model/format.ts';
import { type Operation, OperationProgress } from './operation-progress.tsx';
import { useRepository } from './repository-fields.tsx';
import { ConfirmPlan, type RestorePlan } from './restore-plan.tsx';

interface Closable {
  readonly onClose: () => void;
}

/** A repository, as the fields of a request, and its snapshots. */
interface Source {
  readonly repository: Partial<RestoreInput>;
  readonly snapshots: OutputOf<'POST /backup-repositories/snapshots'>;
  /** Whether data that an earlier restore has set aside is still on the node of the present data. */
  readonly mayUndo?: boolean;
}

/** @param name If it is empty, the user selects an application from the repository. */
export function RestoreDialog({
  name,
  backup,
  onClose,
}: Closable & { readonly name: string; readonly backup: Backup | null }) {
  return (
    <Dialog title={`Restore ${name || 'from a repository'}`} isWide onClose={onClose}>
      {backup ? (
        <Loaded load={(signal) => savedSource(backup, signal)} onCancel={onClose}>
          {(source) => <SelectDate {...source} onClose={onClose} />}
        </Loaded>
      ) : (
        <Loaded load={loadBackupChoices} onCancel={onClose}>
          {(choices) => <SelectRepository name={name} choices={choices} onClose={onClose} />}
        </Loaded>
      )}
    </Dialog>
  );
}

export function UndoDialog({ operation, onClose }: Closable & { readonly operation: Operation }) {
  return (
    <Dialog title={`Undo the ${operation.kind} of ${operation.name}`} isWide onClose={onClose}>
      <Undo operation={operation} onClose={onClose} />
    </Dialog>
  );
}

function Undo({
  operation: { name, kind, undo },
  onClose,
}: Closable & { readonly operation: Operation }) {
  return (
    <Restore origin={undo ?? { id: name, undo: true }} onClose={onClose}>
      <p>
        This returns {name} to its state before the {kind}, including its data.
      </p>
    </Restore>
  );
}

function requireSnapshots(snapshots: Source['snapshots'], from: string) {
  if (snapshots.length > 0) return snapshots;
  throw new MusterError('NOT_FOUND', `no backup was found in ${from}`);
}

async function savedSource(
  { name: id, to: from, data }: Backup,
  signal: AbortSignal,
): Promise<Source> {
  const [snapshots, volumes] = await Promise.all([
    request('POST /backup-repositories/snapshots', { id, from }, { signal }),
    request('GET /volumes', {}, { signal }),
  ]);
  return {
    repository: { from },
    snapshots: requireSnapshots(snapshots, from),
    mayUndo: volumes.some(
      ({ set_aside_from: origin = '', node }) =>
        data.includes(origin) && !volumes.some((it) => it.name === origin && it.node !== node),
    ),
  };
}

function SelectRepository({
  name: id,
  choices,
  onClose,
}: Closable & { readonly name: string; readonly choices: BackupChoices }) {
  const { location: from, fields, send, typedSecrets } = useRepository(choices, 'from', id);
  // A restore that is running uses its secrets, so they stay.
  useEffect(() => () => void typedSecrets.discard(), []);
  const source = useSignal<Source | null>(null);
  const list = () =>
    send(async (options) => {
      const repository = { from, ...options };
      const snapshots = await request('POST /backup-repositories/snapshots', {
        ...repository,
        ...(id && { id }),
      });
      source.value = { repository, snapshots: requireSnapshots(snapshots, from) };
    });
  if (source.value) return <SelectDate {...source.value} onClose={onClose} />;
  return (
    <Form action="Find backups" cancel="Cancel" onCancel={onClose} onSubmit={list}>
      {fields}
    </Form>
  );
}

const occasions = { update: ', before an update', repair: ', before a repair' };
const doubts = {
  shrunk: ', much smaller than before',
  unrecorded: ', not taken by these settings',
};

function SelectDate({ repository, snapshots, mayUndo, onClose }: Source & Closable) {
  const names = [...new Set(snapshots.map(({ name }) => name))];
  const name = useSignal(names[0] ?? '');
  const own = snapshots.filter((it) => it.name === name.value).toReversed();
  const dates = useSignal(
    Object.fromEntries(
      names.map((it) => {
        const all = snapshots.filter((snapshot) => snapshot.name === it);
        // A snapshot from before a repair has the state that needed the repair.
        const sound = all.findLast(({ before, doubt }) => before !== 'repair' && !doubt);
        return [it, (sound ?? all.at(-1))?.id ?? ''];
      }),
    ),
  );
  const date = bindField(dates, name.value);
  const origin = date.value === 'undo' ? { undo: true } : { ...repository, snapshot: date.value };
  return (
    <Restore origin={{ ...origin, id: name.value }} onClose={onClose}>
      {names.length > 1 && (
        <SelectField
          label="Application"
          value={name}
          options={names.map((it) => [it, sanitise(it)])}
        />
      )}
      <SelectField
        label="Date"
        value={date}
        options={[
          ...own.map(
            ({ id, created_at: at, size_bytes: bytes, before, doubt }) =>
              [
                id,
                `${exactTime(at)} (${ago(at, Date.now())}${before ? occasions[before] : ''}), ${size(bytes)}${doubt ? doubts[doubt] : ''}`,
              ] as const,
          ),
          ...(mayUndo ? [['undo', 'Just before the last restore'] as const] : []),
        ]}
      />
    </Restore>
  );
}

const textOptions = [
  ['paths', 'Only these paths', 'Volumes, bind mounts, directories or files, separated by commas.'],
  ['include', 'Include', 'Paths that the plan would keep, such as a library outside the project.'],
  [
    'into',
    'Into a new volume',
    'Restores the files to a volume of this name, and changes no service.',
  ],
  ['node', 'Node', 'By default, the current or the original node.'],
  [
    'node_directory',
    'Directory on the node',
    'For relative bind mounts. By default, the original one.',
  ],
  [
    'allow',
    'Approved access',
    'For read-only paths that the plan would keep, such as write:/srv/media.',
  ],
] as const;

const switches = [
  ['skip_live', 'Keep the present data that was copied live'],
  ['accept_loss', 'Drop settings that the backup lacks'],
  ['skip_backup', 'Take no snapshot before an image changes'],
] as const;

/** @param children The fields that select `origin`. */
function Restore({
  origin,
  children,
  onClose,
}: Closable & { readonly origin: RestoreInput; readonly children: ComponentChildren }) {
  const texts = useSignal({
    paths: '',
    include: '',
    into: '',
    node: '',
    node_directory: '',
    allow: '',
  });
  const flags = useSignal({
    skip_live: origin.skip_live ?? false,
    accept_loss: false,
    skip_backup: false,
  });
  const access = useSignal<readonly AccessItem[]>([]);
  const allowed = useSignal<readonly string[]>([]);
  const planned = useSignal<{ readonly input: RestoreInput; readonly plan: RestorePlan } | null>(
    null,
  );
  const question = useSignal<ApiError | null>(null);
  const started = useSignal<Operation | null>(null);
  const toUndo = useSignal<Operation | null>(null);

  /** @param chosen The fields of the user's answer to `question`. */
  async function makePlan(chosen: object = {}): Promise<void> {
    const { paths, include, allow, ...others } = texts.value;
    const input = {
      ...origin,
      ...flags.value,
      allow: [...allowed.value, ...itemsOf(allow)],
      ...(!origin.undo && {
        paths: itemsOf(paths),
        include: [...(origin.include ?? []), ...itemsOf(include)],
        ...Object.fromEntries(Object.entries(others).filter(([, text]) => text !== '')),
      }),
      ...chosen,
    };
    try {
      planned.value = { input, plan: await request('POST /applications/:id/restore/plan', input) };
      question.value = null;
    } catch (thrown) {
      const { message, approvals, choices } = toApiError(thrown);
      if (choices.length > 0) return void (question.value = toApiError(thrown));
      if (approvals.length === 0) throw thrown;
      question.value = null;
      access.value = [
        ...new Map([...access.value, ...approvals].map((it) => [it.name, it])).values(),
      ];
      throw new MusterError('CONFLICT', message, {
        suggestion: 'to continue, allow each item above',
      });
    }
  }
  const onBack = () => {
    [planned.value, started.value] = [null, null];
  };

  if (toUndo.value) return <Undo operation={toUndo.value} onClose={onClose} />;
  if (started.value) {
    const actions = (ended: Operation) =>
      ended.undo !== null && (
        <button type="button" onClick={() => (toUndo.value = ended)}>
          Undo…
        </button>
      );
    return (
      <OperationProgress
        started={started.value}
        actions={actions}
        onBack={onBack}
        onClose={onClose}
      />
    );
  }
  if (planned.value)
    return (
      <ConfirmPlan {...planned.value} onBack={onBack} onStarted={(it) => (started.value = it)} />
    );
  if (question.value)
    return (
      <Choice
        question={question.value}
        onChosen={makePlan}
        onBack={() => (question.value = null)}
      />
    );
  return (
    <Form action="Show the plan" cancel="Cancel" onCancel={onClose} onSubmit={() => makePlan()}>
      {children}
      <details class="more">
        <Summary>Advanced options</Summary>
        {(origin.undo ? [] : textOptions).map(([name, label, hint]) => (
          <TextField
            key={name}
            value={bindField(texts, name)}
            required={false}
            name={name}
            label={label}
            hint={hint}
          />
        ))}
        {switches.map(([name, label]) => (
          <Checkbox
            key={name}
            label={label}
            name={name}
            isOn={flags.value[name]}
            onChange={(isOn) => (flags.value = { ...flags.value, [name]: isOn })}
          />
        ))}
      </details>
      <Approvals
        items={access.value}
        allowed={allowed.value}
        onChange={(names) => (allowed.value = names)}
      />
    </Form>
  );
}

/** A decision without which the controller makes no plan. It has no default. */
function Choice({
  question: { message, choices },
  onChosen,
  onBack,
}: {
  readonly question: ApiError;
  readonly onChosen: (fields: object) => Promise<void>;
  readonly onBack: () => void;
}) {
  const answer = useSignal('');
  const chosen = choices.find(({ description }) => description === answer.value);
  return (
    <Form
      action="Show the plan"
      cancel="Back"
      isLocked={chosen === undefined}
      onCancel={onBack}
      onSubmit={() => onChosen(chosen?.fields ?? {})}
    >
      <p>{sentence(message)}.</p>
      <SelectField
        label="Choice"
        value={answer}
        options={[
          ['', 'Choose…'],
          ...choices.map((it) => [it.description, sentence(choiceText(it, exactTime))] as const),
        ]}
      />
    </Form>
  );
}

const sentence = (text: string) => sanitise(text.charAt(0).toUpperCase() + text.slice(1));
