// Lists and reads the table `sensors` with PostgreSQL's driver for JDBC.

import java.sql.*;
import java.time.OffsetDateTime;
import java.util.StringJoiner;

public class Jdbc {
    public static void main(String[] arguments) throws SQLException {
        try (Connection connection = DriverManager.getConnection(arguments[0])) {
            connection.setTransactionIsolation(Connection.TRANSACTION_READ_UNCOMMITTED);
            DatabaseMetaData meta = connection.getMetaData();
            for (ResultSet tables = meta.getTables(null, null, "%", new String[] {"TABLE"}); tables.next();) {
                System.out.println(tables.getString("TABLE_SCHEM") + "." + tables.getString("TABLE_NAME"));
            }
            StringJoiner names = new StringJoiner(", ");
            for (ResultSet columns = meta.getColumns(null, "public", "sensors", "%"); columns.next();) {
                names.add(columns.getString("COLUMN_NAME") + " " + columns.getString("TYPE_NAME"));
            }
            System.out.println(names);
            meta.getSchemas().next();
            meta.getPrimaryKeys(null, "public", "sensors").next();
            meta.getIndexInfo(null, "public", "sensors", false, true).next();

            // After five runs, the driver names the statement and takes some columns in binary.
            String text = "SELECT time, bytes, temperature, ok FROM sensors WHERE city = ? AND count = ? AND time >= ?";
            PreparedStatement statement = connection.prepareStatement(text);
            for (int run = 0; run < 7; run++) {
                statement.setString(1, "oslo");
                statement.setInt(2, 7);
                statement.setTimestamp(3, new Timestamp(1767225600000L));
                ResultSet row = statement.executeQuery();
                row.next();
                OffsetDateTime time = row.getObject(1, OffsetDateTime.class);
                System.out.println(time + " " + row.getBigDecimal(2) + " " + row.getDouble(3) + " " + row.getBoolean(4));
            }

            connection.setAutoCommit(false);
            Statement paged = connection.createStatement();
            paged.setFetchSize(3);
            int count = 0;
            for (ResultSet rows = paged.executeQuery("SELECT * FROM sensors"); rows.next();) {
                count++;
            }
            connection.commit();
            System.out.println(count + " rows");
        }
    }
}
