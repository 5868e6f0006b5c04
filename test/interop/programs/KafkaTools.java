import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.Scanner;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's command-line tools one after another in one process, because starting Java for each takes longer than the
 * tools themselves. A line of the input has the class, its standard input and its arguments, in base64 with spaces
 * between them. The answer is the exit code and what the tool has printed, in base64.
 */
public final class KafkaTools {
    /** Some tools catch and print it: then they have ended all the same. */
    private static final class Exited extends Error {}

    private static final List<Runnable> AT_EXIT = new ArrayList<>();
    private static ByteArrayOutputStream printed;
    /** Null: the tool has not ended itself. */
    private static Integer exitCode;
    private static int printedAtExit;

    public static void main(String[] none) {
        Exit.Procedure exit = (code, message) -> {
            if (exitCode == null) {
                exitCode = code;
                printedAtExit = printed.size();
            }
            throw new Exited();
        };
        Exit.setExitProcedure(exit);
        Exit.setHaltProcedure(exit);
        Exit.setShutdownHookAdder((name, runnable) -> AT_EXIT.add(runnable));
        PrintStream answers = System.out;
        Scanner lines = new Scanner(System.in, StandardCharsets.UTF_8);
        while (lines.hasNextLine()) {
            String[] words = lines.nextLine().split(" ", -1);
            exitCode = null;
            printed = new ByteArrayOutputStream();
            PrintStream output = new PrintStream(printed, true, StandardCharsets.UTF_8);
            System.setOut(output);
            System.setErr(output);
            System.setIn(new ByteArrayInputStream(Base64.getDecoder().decode(words[1])));
            String[] arguments = new String[words.length - 2];
            for (int i = 0; i < arguments.length; i++) arguments[i] = text(words[i + 2]);
            int code = run(text(words[0]), arguments, output);
            byte[] all = printed.toByteArray();
            byte[] own = exitCode == null ? all : Arrays.copyOf(all, printedAtExit);
            answers.println((exitCode == null ? code : exitCode) + " " + Base64.getEncoder().encodeToString(own));
        }
    }

    private static int run(String name, String[] arguments, PrintStream output) {
        int code = 0;
        try {
            Class.forName(name).getMethod("main", String[].class).invoke(null, (Object) arguments);
        } catch (InvocationTargetException thrown) {
            thrown.getCause().printStackTrace(output);
            code = 1;
        } catch (ReflectiveOperationException thrown) {
            thrown.printStackTrace(output);
            code = 1;
        }
        for (Runnable last : AT_EXIT) last.run();
        AT_EXIT.clear();
        return code;
    }

    private static String text(String base64) {
        return new String(Base64.getDecoder().decode(base64), StandardCharsets.UTF_8);
    }
}
