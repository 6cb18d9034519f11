# The tutorial. Its pauses end on events instead of after a fixed time.
mkfifo "$SCRATCH/gate"
write_script "$SCRATCH/sleep" <<END
case \$1 in
30) read -r _ <"$SCRATCH/gate" ;;
15) until [ "\$(curl -s 127.0.0.1:7413/cluster/health | jq .margin)" = 1 ]; do sleep 0.5; done ;;
*) exec $(command -v sleep) "\$@" ;;
esac
END
hash -r

eval "$(cat {{getting-started: serve --dev}}) &"
node=$!
await lockd health --ready
run {{getting-started: LOCKD_TOKEN}}
run {{getting-started: sleep 30}}
await run {{getting-started: lockd show}}
run_failing 75 {{getting-started: --try}}
(await prints '1 waiting' lockd show jobs/nightly && echo >"$SCRATCH/gate") &
run {{getting-started: echo acquired}}

run {{getting-started: --value a}}
run {{getting-started: a=}}
await lockd leader scheduler
run {{getting-started: --value b}}
run {{getting-started: b=}}
run {{getting-started: lockd leader}}
run {{getting-started: kill $a}}
await run {{getting-started: lockd leader}}
run {{getting-started: kill $b}}
wait $a $b || true
kill $node
wait $node

# The README's durable node keeps a lease across a restart.
daemon={{README: --data-dir}}
for step in 'lease acquire kept --ttl 1h' 'ls'; do
	eval "$(cat "$daemon") &"
	node=$!
	await lockd health --ready
	lockd $step >held
	kill $node
	wait $node
done
grep kept held
rm -r held lockd-data

run {{getting-started: lockd serve}}
for i in 1 2 3; do await lockd health --http 127.0.0.1:74${i}3; done
run {{getting-started: cluster init}}
run {{getting-started: sleep 15}}
run {{getting-started: export}}
await run {{getting-started: lockd status}}

run {{getting-started: lockd lock}}
run {{getting-started: holder=}}
await prints '1 held' lockd show jobs/nightly
run {{getting-started: kill -9}}
await run {{getting-started: lockd status}}
prints '1 held' lockd show jobs/nightly

set +e # the page says to ignore an error
run {{getting-started: rm -r}}
[ -z "$(ls)" ]
