// Asks for tables, for columns and for a count, with the URL and the three queries in its arguments.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	connection := must(pgx.Connect(ctx, os.Args[1]))
	names := func(query string, parameters ...any) string {
		rows := must(connection.Query(ctx, query, parameters...))
		return strings.Join(must(pgx.CollectRows(rows, pgx.RowTo[string])), " ")
	}
	fmt.Println(names(os.Args[2]))
	fmt.Println(names(os.Args[3], "orders"))
	rows := must(connection.Query(ctx, os.Args[4], 0, []string{"de", "it"}, time.Unix(0, 0)))
	fmt.Println(must(pgx.CollectOneRow(rows, pgx.RowToStructByName[struct{ Count int }])).Count)
}
