/** The files of the Python client, which are embedded in the executable. */
import ether from '../../../clients/python/ether/__init__.py' with { type: 'text' };
import muster from '../../../clients/python/muster/__init__.py' with { type: 'text' };
import api from '../../../clients/python/muster/_api.py' with { type: 'text' };
import arrays from '../../../clients/python/muster/_arrays.py' with { type: 'text' };
import avoidedNodes from '../../../clients/python/muster/_avoided_nodes.py' with { type: 'text' };
import client from '../../../clients/python/muster/_client.py' with { type: 'text' };
import cluster from '../../../clients/python/muster/_cluster.py' with { type: 'text' };
import credentials from '../../../clients/python/muster/_credentials.py' with { type: 'text' };
import data from '../../../clients/python/muster/_data.py' with { type: 'text' };
import directory from '../../../clients/python/muster/_directory.py' with { type: 'text' };
import dispatch from '../../../clients/python/muster/_dispatch.py' with { type: 'text' };
import distributions from '../../../clients/python/muster/_distributions.py' with { type: 'text' };
import executor from '../../../clients/python/muster/_executor.py' with { type: 'text' };
import files from '../../../clients/python/muster/_files.py' with { type: 'text' };
import functions from '../../../clients/python/muster/_functions.py' with { type: 'text' };
import inputs from '../../../clients/python/muster/_inputs.py' with { type: 'text' };
import joblib from '../../../clients/python/muster/_joblib.py' with { type: 'text' };
import localState from '../../../clients/python/muster/_local_state.py' with { type: 'text' };
import memory from '../../../clients/python/muster/_memory.py' with { type: 'text' };
import merge from '../../../clients/python/muster/_merge.py' with { type: 'text' };
import modules from '../../../clients/python/muster/_modules.py' with { type: 'text' };
import options from '../../../clients/python/muster/_options.py' with { type: 'text' };
import pace from '../../../clients/python/muster/_pace.py' with { type: 'text' };
import packageHints from '../../../clients/python/muster/_package_hints.py' with { type: 'text' };
import packagePlan from '../../../clients/python/muster/_package_plan.py' with { type: 'text' };
import packages from '../../../clients/python/muster/_packages.py' with { type: 'text' };
import pickles from '../../../clients/python/muster/_pickles.py' with { type: 'text' };
import program from '../../../clients/python/muster/_program.py' with { type: 'text' };
import progress from '../../../clients/python/muster/_progress.py' with { type: 'text' };
import requirements from '../../../clients/python/muster/_requirements.py' with { type: 'text' };
import scan from '../../../clients/python/muster/_scan.py' with { type: 'text' };
import sendable from '../../../clients/python/muster/_sendable.py' with { type: 'text' };
import services from '../../../clients/python/muster/_services.py' with { type: 'text' };
import sockets from '../../../clients/python/muster/_sockets.py' with { type: 'text' };
import stream from '../../../clients/python/muster/_stream.py' with { type: 'text' };
import sync from '../../../clients/python/muster/_sync.py' with { type: 'text' };
import tasks from '../../../clients/python/muster/_tasks.py' with { type: 'text' };
import worker from '../../../clients/python/muster/_worker.py' with { type: 'text' };

/** The text of each file, by its path in the package. */
export const pythonSources: Readonly<Record<string, string>> = {
  'ether/__init__.py': ether,
  'muster/__init__.py': muster,
  'muster/_api.py': api,
  'muster/_arrays.py': arrays,
  'muster/_avoided_nodes.py': avoidedNodes,
  'muster/_client.py': client,
  'muster/_cluster.py': cluster,
  'muster/_credentials.py': credentials,
  'muster/_data.py': data,
  'muster/_directory.py': directory,
  'muster/_dispatch.py': dispatch,
  'muster/_distributions.py': distributions,
  'muster/_executor.py': executor,
  'muster/_files.py': files,
  'muster/_functions.py': functions,
  'muster/_inputs.py': inputs,
  'muster/_joblib.py': joblib,
  'muster/_local_state.py': localState,
  'muster/_memory.py': memory,
  'muster/_merge.py': merge,
  'muster/_modules.py': modules,
  'muster/_options.py': options,
  'muster/_pace.py': pace,
  'muster/_package_hints.py': packageHints,
  'muster/_package_plan.py': packagePlan,
  'muster/_packages.py': packages,
  'muster/_pickles.py': pickles,
  'muster/_program.py': program,
  'muster/_progress.py': progress,
  'muster/_requirements.py': requirements,
  'muster/_scan.py': scan,
  'muster/_sendable.py': sendable,
  'muster/_services.py': services,
  'muster/_sockets.py': sockets,
  'muster/_stream.py': stream,
  'muster/_sync.py': sync,
  'muster/_tasks.py': tasks,
  'muster/_worker.py': worker,
  'muster/py.typed': '',
};
