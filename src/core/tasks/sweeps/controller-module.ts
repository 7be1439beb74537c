/** Controller module that serves the table of a sweep, and the inputs of a run. */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { isArrayId } from '../../../lib/ids.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { ControllerModule } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Input } from '../../../platform/http/api/endpoint.ts';
import { noSuch } from '../../../platform/store/controller/collection.ts';
import type { BlobContent, Blobs } from '../../task-files/ports/blobs.ts';
import type { JobArrays } from '../arrays/controller/arrays.ts';
import { type ArrayRecord, newestNamed } from '../arrays/model/array.ts';
import type { TaskReader } from '../controller/task-reader.ts';
import { type SweepTableView, sweeps } from './api.ts';
import { Runs, type RunsDeps } from './controller/runs.ts';
import { sweepLimits } from './limits.ts';
import { filtered, sorted } from './model/query.ts';
import { columnsOf, type Run, totalsOf } from './model/table.ts';

interface SweepsDeps extends Pick<RunsDeps, 'store' | 'dispatcher'> {
  readonly access: Authoriser;
  readonly arrays: JobArrays;
  readonly tasks: Pick<TaskReader, 'findAuthorised' | 'nameOfNode'>;
  readonly blobs: Pick<Blobs, 'get'>;
  /** How long a file is kept after its last use. */
  readonly fileAgeMsMax: number;
}

export interface SweepsModule extends ControllerModule {
  /** Opens a blob that the task's spec names. Rejects with NOT_FOUND. */
  openInput(caller: AuthenticatedCaller, taskId: string, sha256: string): Promise<BlobContent>;
}

export function sweepsModule(deps: SweepsDeps): SweepsModule {
  const { access, arrays, tasks, blobs } = deps;
  const runs = new Runs({ ...deps, nameOfNode: (id) => tasks.nameOfNode(id) });

  function arraysOf(
    caller: AuthenticatedCaller,
    id: string,
    hasNamesakes: boolean,
  ): readonly ArrayRecord[] {
    const array = isArrayId(id)
      ? arrays.find(id.toLowerCase())
      : newestNamed(arrays.all, id, caller.principal.actor);
    if (array === undefined) throw noSuch('array', id, []);
    access.requireRead(caller, array);
    const { name } = array.spec;
    if (name === undefined || !hasNamesakes) return [array];
    return arrays.all
      .filter(
        (it) => it.spec.name === name && it.owner === array.owner && access.mayRead(caller, it),
      )
      .toSorted((a, b) => a.createdAt - b.createdAt);
  }

  async function tableOf(
    caller: AuthenticatedCaller,
    query: Input<typeof sweeps.table>,
  ): Promise<SweepTableView> {
    const {
      id,
      same_name: hasNamesakes = !isArrayId(id),
      filter,
      sort,
      offset = 0,
      limit = Infinity,
    } = query;
    const selected = arraysOf(caller, id, hasNamesakes);
    const parts: (readonly Run[])[] = [];
    for (const array of selected) {
      const own = await runs.of(array);
      // A hash of the inputs would confirm a guess of their content.
      parts.push(
        access.may(caller, 'task.readSpec', array)
          ? own
          : own.map((run) => ({ ...run, code: null })),
      );
    }
    const all = parts.flat();
    const columns = columnsOf(all);
    const matching = filter ? filtered(all, columns, filter) : all;
    const inOrder = sort ? sorted(matching, columns, sort) : matching;
    const count = Math.min(limit, Math.floor(sweepLimits.cellsPerResponseMax / columns.length));
    return {
      arrays: selected.map((it) => it.id),
      columns: columns.map(({ cellOf: _cellOf, ...column }) => column),
      rows: inOrder
        .slice(offset, offset + count)
        .map((run) => columns.map(({ cellOf }) => cellOf(run))),
      total: matching.length,
      totals: totalsOf(matching),
    };
  }

  return {
    addEndpoints: (endpoints) =>
      endpoints.add(sweeps, {
        table: (query, { caller }) => tableOf(caller, query),
        async inputs({ id }, { caller }) {
          const { spec, group, createdAt } = await tasks.findAuthorised(caller, id);
          // The submission has used the files. Reading the time of their last use would count as another.
          const usedAt = (group && arrays.find(group.id)?.createdAt) ?? createdAt;
          return {
            kept_until: blobsOf(spec).length > 0 ? isoTime(usedAt + deps.fileAgeMsMax) : null,
          };
        },
      }),
    async openInput(caller, taskId, sha256) {
      const { id, spec } = await tasks.findAuthorised(caller, taskId);
      if (!blobsOf(spec).some((it) => it.sha256 === sha256))
        throw new MusterError('NOT_FOUND', 'the task has no such input');
      const content = await blobs.get(sha256);
      if (content) return content;
      throw new MusterError('NOT_FOUND', `the cluster no longer has the inputs of ${id}`, {
        details: 'inputs expire after files.keep_for, and give way when the store is full',
      });
    },
  };
}
