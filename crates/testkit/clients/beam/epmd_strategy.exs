# Forms a cluster in the way of libcluster's Epmd strategy: each node periodically connects to those of a fixed list
# that it is not connected to. The nodes have short names, and `global` connects none of them.
{:module, strategy, code, _} =
  defmodule EpmdStrategy do
    def run(hosts) do
      for host <- hosts -- [node() | Node.list(:connected)], do: Node.connect(host)
      Process.sleep(100)
      run(hosts)
    end
  end

args = [~c"-connect_all", ~c"false", ~c"-pa", :filename.dirname(:code.which(Enum))]

{peers, [a, b, c] = hosts} =
  Enum.unzip(
    for name <- [:a, :b, :c] do
      options = %{name: name, connection: :standard_io, args: args, wait_boot: 120_000}
      {:ok, peer, node} = :peer.start_link(options)
      {peer, node}
    end
  )

on_each = fn m, f, a -> for peer <- peers, do: :peer.call(peer, m, f, a, :infinity) end

await = fn label, expected ->
  Enum.find(Stream.interval(20), fn _ ->
    Enum.map(on_each.(:erlang, :nodes, []), &Enum.sort/1) == expected
  end)

  IO.puts(label)
end

await.("alone", [[], [], []])
on_each.(:code, :load_binary, [strategy, ~c"nofile", code])
on_each.(:erlang, :spawn, [strategy, :run, [hosts]])
await.("formed", [[b, c], [a, c], [a, b]])

# The strategy LocalEpmd gets its list in this way.
{:ok, [{~c"a", _}, {~c"b", _}, {~c"c", _}]} =
  with {:ok, names} <- :erl_epmd.names(), do: {:ok, Enum.sort(names)}

{_, 0} = System.cmd("muster", ~w(beam partition #{a},#{b} #{c}))
await.("split", [[b], [a], []])
{_, 0} = System.cmd("muster", ~w(beam heal))
await.("formed again", [[b, c], [a, c], [a, b]])
