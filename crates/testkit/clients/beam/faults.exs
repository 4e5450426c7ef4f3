# Every fault, on nodes that are started as LocalCluster starts them: from a visible manager with a boot server.
{:ok, _} = :net_kernel.start([:"manager@127.0.0.1"])
{:ok, _} = :erl_boot_server.start([{127, 0, 0, 1}])
args = ~w(-loader inet -hosts 127.0.0.1 -setcookie #{Node.get_cookie()})c

[a, b] =
  for name <- [:a, :b] do
    {:ok, _, node} = :peer.start_link(%{name: name, host: ~c"127.0.0.1", args: args, wait_boot: 120_000})
    node
  end

muster = fn line -> {_, 0} = System.cmd("muster", ["beam" | String.split(line)]) end
ping = fn -> :erpc.send_request(a, :net_adm, :ping, [b]) end
:pong = :erpc.receive_response(ping.())

muster.("delay 150ms a b")
{microseconds, :pong} = :timer.tc(fn -> :erpc.receive_response(ping.()) end)
true = microseconds >= 300_000
large = :binary.copy("0123456789", 400_000)
^large = :erpc.call(a, :erpc, :call, [b, :binary, :copy, [large]])
muster.("delay 0")

for fault <- ["partition a b --silent", "delay 1h a b"] do
  muster.(fault)
  held = ping.()
  :no_response = :erpc.wait_response(held, 200)
  true = b in :erpc.call(a, :erlang, :nodes, [])
  muster.("heal")
  :pong = :erpc.receive_response(held)
end

muster.("partition a b")
:pang = :erpc.receive_response(ping.())
:pang = :erpc.call(b, :net_adm, :ping, [a])
[^a, ^b] = Enum.sort(Node.list())
IO.puts("all faults seen")
