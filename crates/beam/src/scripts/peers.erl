% Nothing to do: the guard adds the node's peers to every answer.
ok.
