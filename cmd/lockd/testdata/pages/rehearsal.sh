# A secure cluster on one machine.
run {{secure-cluster: lockd setup}}
run {{secure-cluster: lockd keyring list}}
grep -x locked "$out"
run {{secure-cluster: guest}}
grep -x 'exit 77' "$out"
run {{secure-cluster: kill}}
[ -z "$(ls)" ]
