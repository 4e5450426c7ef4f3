import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Timestamp;
import java.util.ArrayList;

/** Prints one line for each result that it gets through the JDBC driver. */
public class Jdbc {
    static void print(ResultSet rows, String... columns) throws SQLException {
        var values = new ArrayList<String>();
        while (rows.next()) {
            for (var column : columns) values.add(rows.getString(column));
        }
        System.out.println(String.join(" ", values));
    }

    public static void main(String[] arguments) throws SQLException {
        try (var connection = DriverManager.getConnection(arguments[0], arguments[1], arguments[2])) {
            var catalog = connection.getMetaData();
            print(catalog.getCatalogs(), "TABLE_CAT");
            print(catalog.getSchemas(), "TABLE_SCHEM");
            print(catalog.getTables(null, "public", "%", new String[] {"TABLE"}), "TABLE_NAME");
            print(catalog.getColumns(null, "public", "orders", "%e"), "COLUMN_NAME", "TYPE_NAME");
            print(catalog.getPrimaryKeys(null, "public", "orders"), "COLUMN_NAME");
            connection.setAutoCommit(false);
            var statement = connection.prepareStatement(
                    "select id, price::numeric(9, 2) as price from orders where name <> ? and id > ? and _timestamp > ?");
            statement.setFetchSize(1);
            // After five runs, the driver prepares the statement and asks for binary values.
            for (int run = 0; run < 7; run++) {
                statement.setString(1, "none");
                statement.setInt(2, -run);
                statement.setTimestamp(3, new Timestamp(1000));
                print(statement.executeQuery(), "id", "price");
            }
            connection.commit();
        }
    }
}
