# Functions that job.sh and srun.sh use for their output files.

# Sets `_file` to a file name pattern with its placeholders replaced.
_expand() {
  _rest=$1 _file=
  case $1 in *\\*) _file=$(printf %s "$1" | tr -d '\\'); return ;; esac
  while case $_rest in *%*) ;; *) false ;; esac; do
    _file=$_file${_rest%%\%*} _rest=${_rest#*\%}
    _width=${_rest%%[!0-9]*}
    _rest=${_rest#"$_width"}
    case $_rest in
      A*) _value=${SLURM_ARRAY_JOB_ID:-$SLURM_JOB_ID} ;;
      a*) _value=${SLURM_ARRAY_TASK_ID:-4294967294} ;;
      j* | J*) _value=$SLURM_JOB_ID ;;
      n*) _value=$SLURM_NODEID ;;
      t*) _value=$SLURM_PROCID ;;
      s*) _value=${SLURM_STEP_ID:-batch} ;;
      N*) _value=$SLURMD_NODENAME _width= ;;
      u*) _value=$SLURM_JOB_USER _width= ;;
      x*) _value=$SLURM_JOB_NAME _width= ;;
      %*) _value=% _width= ;;
      *) _file=$_file%$_width; continue ;;
    esac
    while [ ${#_value} -lt "${_width:-0}" ] && [ ${#_value} -lt 10 ]; do _value=0$_value; done
    case $_rest in J*) _value=$_value${SLURM_STEP_ID:+.$SLURM_STEP_ID} ;; esac
    _file=$_file$_value _rest=${_rest#?}
  done
  _file=$_file$_rest
}

# Empties the files of these patterns, unless the open mode is `append`.
_truncate() {
  [ "$SLURM_OPEN_MODE" != a ] || return 0
  for _pattern; do [ -z "$_pattern" ] || { _expand "$_pattern"; true >"$_file"; } || return; done
}

# Takes the patterns of stdin, stdout and stderr. An empty pattern leaves the stream as it is.
_redirect() {
  [ -z "$1" ] || { _expand "$1"; command exec <"$_file"; } || return
  [ -z "$2" ] || { _expand "$2"; command exec >>"$_file"; } || return
  if [ -n "$3" ] && [ "$3" != "$2" ]; then _expand "$3"; command exec 2>>"$_file"
  elif [ -n "$2" ]; then exec 2>&1; fi
}
