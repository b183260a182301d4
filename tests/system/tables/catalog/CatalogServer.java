import java.lang.reflect.Proxy;
import java.net.InetSocketAddress;
import java.util.Map;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.hadoop.HadoopFileIO;
import org.apache.iceberg.io.OutputFile;
import org.apache.iceberg.jdbc.JdbcCatalog;
import org.apache.iceberg.rest.RESTCatalogAdapter;
import org.apache.iceberg.rest.RESTCatalogServlet;
import org.eclipse.jetty.ee10.servlet.ServletContextHandler;
import org.eclipse.jetty.server.Server;

/** Serves Iceberg's own REST catalog from the given folder. It prints its port, and ends when its input is closed. */
public class CatalogServer {
    /** Keeps a new file's URL, as on S3. Hadoop would shorten file:/// to file:/, which ClickHouse takes for a relative path. */
    static class LocalFiles extends HadoopFileIO {
        LocalFiles() {
            setConf(new Configuration());
        }

        @Override
        public OutputFile newOutputFile(String url) {
            var file = super.newOutputFile(url);
            return (OutputFile) Proxy.newProxyInstance(OutputFile.class.getClassLoader(), new Class<?>[] {OutputFile.class},
                (proxy, method, arguments) -> method.getName().equals("location") ? url : method.invoke(file, arguments));
        }
    }

    public static void main(String[] arguments) throws Exception {
        var catalog = new JdbcCatalog(properties -> new LocalFiles(), null, true);
        catalog.initialize("lake", Map.of("uri", "jdbc:sqlite:" + arguments[0] + "/catalog.db", "warehouse", arguments[0], "clients", "1"));
        var routes = new ServletContextHandler();
        routes.addServlet(new RESTCatalogServlet(new RESTCatalogAdapter(catalog)), "/*");
        var server = new Server(new InetSocketAddress("127.0.0.1", 0));
        server.setHandler(routes);
        server.start();
        System.out.println(server.getURI().getPort());
        System.in.read();
        System.exit(0);
    }
}
