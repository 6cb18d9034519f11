# The deployment that TestSecurePage inspects.
run {{secure-cluster: lockd setup}}
grep -x locked "$out"
run {{secure-cluster: lockd doctor}}
run {{secure-cluster: lockd tls client}}
grep -x billed "$out"
run {{secure-cluster: lockd tls renew}}
run {{secure-cluster: lockd setup --join}}
