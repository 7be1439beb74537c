/** Converts between the task submission form and a batch in a share. */

import type { TaskSpec } from '../../src/client/client.ts';
import { hasPlaceholder } from '../../src/core/tasks/arrays/model/placeholders.ts';
import { shellWords, splitWords } from '../../src/lib/command-text.ts';

export interface ShareBatchForm {
  /** `NAME[/PATH]` of a share; empty for any other task. */
  readonly directory: string;
  /** The patterns of the first list, separated by spaces. */
  readonly pattern: string;
  /** Empty to save the results in `directory`. */
  readonly resultDirectory: string;
  /** The batch that is being edited. Its settings that have no field are kept. */
  readonly originalBatch: TaskSpec['share_batch'] | null;
}

export function shareBatchFormOf(batch?: TaskSpec['share_batch']): ShareBatchForm {
  return {
    directory: batch?.directory ?? '',
    pattern: shellWords(batch?.lists[0]?.words ?? []),
    resultDirectory: batch?.destination ?? '',
    originalBatch: batch ?? null,
  };
}

const pathOf = (text: string) => text.trim().replace(/(?<=.)\/+$/, '');

/** Returns the spec with the batch if the form has a directory, or else the field that is invalid. */
export function withShareBatch(
  form: ShareBatchForm & { readonly isShell: boolean },
  spec: TaskSpec,
) {
  const invalid = (field: string, problem: string) => ({ ok: false, field, problem }) as const;
  const directory = pathOf(form.directory);
  if (directory === '' && (form.pattern + form.resultDirectory).trim() !== '')
    return invalid(
      'directory',
      'enter the share that has the files, or clear the other fields here',
    );
  if (directory === '') return { ok: true, spec } as const;
  const words = splitWords(form.pattern);
  if (!words?.length) return invalid('words', 'enter a pattern, such as **/*.jpg');
  if (!spec.command.some(hasPlaceholder))
    return invalid('command', 'write {} where the command takes each file');
  const { destination: _, shell, lists = [], ...kept } = form.originalBatch ?? {};
  const destination = pathOf(form.resultDirectory);
  const batch = {
    ...kept,
    directory,
    lists: [{ words: [...words] }, ...lists.slice(1)],
    ...(destination !== '' && { destination }),
    // The script of another shell, such as `bash -c`, must keep its values quoted too.
    ...((form.isShell || (shell && spec.command[1] === '-c')) && { shell: true }),
  };
  const outputs = spec.outputs ? {} : { output_changes: true };
  return { ok: true, spec: { ...spec, ...outputs, share_batch: batch } } as const;
}
